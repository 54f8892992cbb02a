/// The polygon of GEOSEARCH BYPOLYGON. As in Valkey, its edges are straight in longitude and latitude.
import A2CIntrinsics
import A2Commands

struct GeoPolygon {
    let vertices: [GeoPoint]

    /// Whether the point is inside: a ray from it to the east must cross an odd number of edges.
    func contains(_ point: GeoPoint) -> Bool {
        var isInside = false
        var from = vertices[vertices.count - 1]
        for to in vertices {
            if (to.latitude > point.latitude) != (from.latitude > point.latitude) {
                let share = (point.latitude - to.latitude) / (from.latitude - to.latitude)
                if point.longitude < to.longitude + share * (from.longitude - to.longitude) { isInside.toggle() }
            }
            from = to
        }
        return isInside
    }

    /// The mean of the vertices on the sphere. Distances are measured from it.
    var center: GeoPoint {
        var x = 0.0
        var y = 0.0
        var z = 0.0
        for vertex in vertices {
            let radius = a2_cosine(vertex.latitude.radians)
            x += radius * a2_cosine(vertex.longitude.radians)
            y += radius * a2_sine(vertex.longitude.radians)
            z += a2_sine(vertex.latitude.radians)
        }
        return GeoPoint(longitude: Self.degrees(x, y), latitude: Self.degrees((x * x + y * y).squareRoot(), z))
    }

    /// The angle of the vector (x, y) to the x axis. It is derived from the smaller component, because the arc sine is
    /// inaccurate near 1.
    private static func degrees(_ x: Double, _ y: Double) -> Double {
        let length = (x * x + y * y).squareRoot()
        guard length > 0 else { return 0 }
        let small = a2_arc_sine(min(x.magnitude, y.magnitude) / length).degrees
        let acute = y.magnitude <= x.magnitude ? small : 90 - small
        return (x < 0 ? 180 - acute : acute) * (y < 0 ? -1 : 1)
    }

    /// The cells of the corners of the bounding box, in the finest grid whose cells are at least as large as the box.
    var cells: [GeoCell] {
        let longitudes = vertices.map(\.longitude).sorted()
        let latitudes = vertices.map(\.latitude).sorted()
        let west = longitudes[0]
        let east = longitudes[vertices.count - 1]
        let south = latitudes[0]
        let north = latitudes[vertices.count - 1]
        let share = max((east - west) / 360, (north - south) / (2 * GeoPoint.latitudeMax))
        let step = (0...GeoCell.stepMax).last { share * Double(1 << $0) < 1 } ?? 0
        var cells: [GeoCell] = []
        for (longitude, latitude) in [(west, south), (west, north), (east, south), (east, north)] {
            let cell = GeoCell(GeoPoint(longitude: longitude, latitude: latitude), step: step)
            if !cells.contains(cell) { cells.append(cell) }
        }
        return cells
    }
}
