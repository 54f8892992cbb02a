/// The circle, box or polygon of a search, and the cells that cover it.
import A2Base
import A2CIntrinsics
import A2Commands

struct GeoShape {
    enum Outline {
        case circle(radius: Double)
        case box(width: Double, height: Double)
        case polygon(GeoPolygon)
    }

    var center = GeoPoint(longitude: 0, latitude: 0)
    /// In the unit of the request.
    var outline = Outline.circle(radius: 0)
    var unitMetres = 1.0

    /// Metres from the centre to a point; nil for one outside.
    func distance(to point: GeoPoint) -> Double? {
        switch outline {
        case .circle(let radius):
            let distance = center.distance(to: point)
            return distance <= radius * unitMetres ? distance : nil
        case .box(let width, let height):
            guard point.distance(toLatitude: center.latitude) <= height * unitMetres / 2 else { return nil }
            let beside = GeoPoint(longitude: center.longitude, latitude: point.latitude)
            guard point.distance(to: beside) <= width * unitMetres / 2 else { return nil }
            return center.distance(to: point)
        case .polygon(let polygon): return polygon.contains(point) ? center.distance(to: point) : nil
        }
    }

    /// The half width, the half height and the distance to the farthest point, in metres.
    private var extent: (width: Double, height: Double, reach: Double) {
        switch outline {
        case .circle(let radius):
            let metres = radius * unitMetres
            return (metres, metres, metres)
        case .box(let width, let height):
            let half = width / 2
            let up = height / 2
            return (half * unitMetres, up * unitMetres, (half * half + up * up).squareRoot() * unitMetres)
        case .polygon(let polygon):
            let reach = polygon.vertices.reduce(0) { max($0, center.distance(to: $1)) }
            return (reach, reach, reach)
        }
    }

    private struct Bounds {
        let west, east, south, north: Double
    }

    private var bounds: Bounds {
        let extent = extent
        let up = (extent.height / GeoPoint.earthRadius).degrees
        // Use the edge nearer to the pole, where the same width spans more degrees of longitude.
        let widest = center.latitude < 0 ? center.latitude - up : center.latitude + up
        let aside = (extent.width / GeoPoint.earthRadius / a2_cosine(widest.radians)).degrees
        return Bounds(
            west: center.longitude - aside, east: center.longitude + aside, south: center.latitude - up,
            north: center.latitude + up)
    }

    /// The centre's cell and its neighbours, sized to cover the shape, except those that the shape does not touch. The
    /// order matches Redis, because an unsorted search replies in this order.
    var cells: [GeoCell] {
        if case .polygon(let polygon) = outline { return polygon.cells }
        let bounds = bounds
        var cell = GeoCell(center, step: stepEstimate)
        let isCovered =
            cell.neighbour(columns: 0, rows: 1).north >= bounds.north
            && cell.neighbour(columns: 0, rows: -1).south <= bounds.south
            && cell.neighbour(columns: 1, rows: 0).east >= bounds.east
            && cell.neighbour(columns: -1, rows: 0).west <= bounds.west
        if !isCovered, cell.step > 1 { cell = GeoCell(center, step: cell.step - 1) }
        let isFine = cell.step >= 2
        let touches = (
            north: !isFine || cell.north <= bounds.north, south: !isFine || cell.south >= bounds.south,
            east: !isFine || cell.east <= bounds.east, west: !isFine || cell.west >= bounds.west
        )
        var cells = [cell]
        for (columns, rows) in [(0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)] {
            if rows == 1 && !touches.north || rows == -1 && !touches.south { continue }
            if columns == 1 && !touches.east || columns == -1 && !touches.west { continue }
            let neighbour = cell.neighbour(columns: columns, rows: rows)
            // With few columns, the eastern and western neighbours can be the same cell.
            if !cells.contains(neighbour) { cells.append(neighbour) }
        }
        return cells
    }

    private var stepEstimate: Int {
        var reach = extent.reach
        if reach == 0 { return GeoCell.stepMax }
        var step = 1
        while reach < Self.projectionMetres {
            reach *= 2
            step += 1
        }
        step -= 2
        if center.latitude.magnitude > 66 { step -= 1 }
        if center.latitude.magnitude > 80 { step -= 1 }
        return min(max(step, 1), GeoCell.stepMax)
    }

    /// Half the length of the equator in the Mercator projection.
    private static let projectionMetres = 20037726.37
}
