/// Geohash encoding of locations as scores. Longitude and latitude bits are interleaved, so nearby locations usually
/// have close scores. Rounding matches Redis, because applications compare scores and move them between servers.
import A2Base
import A2CIntrinsics
import A2Commands

struct GeoPoint {
    let longitude: Double
    let latitude: Double

    /// The Mercator projection ends at this latitude, before the poles.
    static let latitudeMax = 85.05112878

    var isValid: Bool { longitude.magnitude <= 180 && latitude.magnitude <= Self.latitudeMax }

    /// Metres, on a sphere.
    func distance(to other: GeoPoint) -> Double {
        let halfAway = a2_sine((other.longitude.radians - longitude.radians) / 2)
        if halfAway == 0 { return distance(toLatitude: other.latitude) }
        let halfUp = a2_sine((other.latitude.radians - latitude.radians) / 2)
        let chord =
            halfUp * halfUp + a2_cosine(latitude.radians) * a2_cosine(other.latitude.radians) * halfAway * halfAway
        return 2 * Self.earthRadius * a2_arc_sine(chord.squareRoot())
    }

    func distance(toLatitude other: Double) -> Double {
        Self.earthRadius * (other.radians - latitude.radians).magnitude
    }

    static let earthRadius = 6372797.560856
}

extension Double {
    var radians: Double { self * (.pi / 180) }
    var degrees: Double { self / (.pi / 180) }
}

/// A cell of a grid with 2^step columns and 2^step rows.
struct GeoCell: Equatable {
    /// Longitude has the odd bits, latitude the even ones.
    let bits: UInt64
    let step: Int

    /// The precision of scores.
    static let stepMax = 26

    private init(column: UInt64, row: UInt64, step: Int) {
        bits = Self.spread(column) << 1 | Self.spread(row)
        self.step = step
    }

    /// The cell containing a point. As in Redis, a point on the eastern or northern edge is one past the last cell.
    init(_ point: GeoPoint, step: Int, latitudeMax: Double = GeoPoint.latitudeMax) {
        let scale = Double(1 << step)
        let column = (point.longitude + 180) / 360 * scale
        let row = (point.latitude + latitudeMax) / (2 * latitudeMax) * scale
        self.init(column: UInt64(column), row: UInt64(row), step: step)
    }

    /// The smallest cell with this score. A score that is not a geohash maps to the same cell as in Redis.
    init(score: Double) {
        bits = Int64(exactly: score.rounded(.towardZero)).map { UInt64(bitPattern: $0) } ?? 0
        step = Self.stepMax
    }

    /// The cell `columns` to the east and `rows` to the north.
    func neighbour(columns: Int, rows: Int) -> GeoCell {
        // Coordinates wrap around. As in Redis, a cell past the edge stays there on an axis that does not move.
        let mask = UInt64(1) << UInt64(step) - 1
        return GeoCell(
            column: columns == 0 ? column : (column &+ UInt64(bitPattern: Int64(columns))) & mask,
            row: rows == 0 ? row : (row &+ UInt64(bitPattern: Int64(rows))) & mask, step: step)
    }

    private var column: UInt64 { Self.gather(bits >> 1) }
    private var row: UInt64 { Self.gather(bits) }

    /// The half-open range of scores in the cell.
    var scores: (Double, Double) {
        let shift = UInt64(2 * (Self.stepMax - step))
        return (Double(bits << shift), Double((bits + 1) << shift))
    }

    var west: Double { Double(column) / scale * 360 - 180 }
    var east: Double { Double(column + 1) / scale * 360 - 180 }
    var south: Double { Double(row) / scale * (2 * GeoPoint.latitudeMax) - GeoPoint.latitudeMax }
    var north: Double { Double(row + 1) / scale * (2 * GeoPoint.latitudeMax) - GeoPoint.latitudeMax }

    private var scale: Double { Double(1 << step) }

    var center: GeoPoint {
        GeoPoint(
            longitude: min(max((west + east) / 2, -180), 180),
            latitude: min(max((south + north) / 2, -GeoPoint.latitudeMax), GeoPoint.latitudeMax))
    }

    /// Interleaves the low 32 bits with zeros.
    private static func spread(_ number: UInt64) -> UInt64 {
        var bits = number & 0xFFFF_FFFF
        bits = (bits | bits << 16) & 0x0000_FFFF_0000_FFFF
        bits = (bits | bits << 8) & 0x00FF_00FF_00FF_00FF
        bits = (bits | bits << 4) & 0x0F0F_0F0F_0F0F_0F0F
        bits = (bits | bits << 2) & 0x3333_3333_3333_3333
        return (bits | bits << 1) & 0x5555_5555_5555_5555
    }

    /// Takes every other bit, the lowest first.
    private static func gather(_ number: UInt64) -> UInt64 {
        var bits = number & 0x5555_5555_5555_5555
        bits = (bits | bits >> 1) & 0x3333_3333_3333_3333
        bits = (bits | bits >> 2) & 0x0F0F_0F0F_0F0F_0F0F
        bits = (bits | bits >> 4) & 0x00FF_00FF_00FF_00FF
        bits = (bits | bits >> 8) & 0x0000_FFFF_0000_FFFF
        return (bits | bits >> 16) & 0xFFFF_FFFF
    }
}
