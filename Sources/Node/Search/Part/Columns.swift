/// The numbers, coordinates and vectors of one field in one part. A query scans them.
import A2Base
import A2CIntrinsics

/// A document may have any number of values in a column.
struct Column<Element> {
    private(set) var values: [Element] = []
    /// The document of each value, in ascending order.
    private var documents: [UInt32] = []

    var footprintBytes: Int { values.footprintBytes + documents.footprintBytes }

    mutating func append(_ value: Element, of document: Int) {
        values.makeRoom(for: 1)
        values.append(value)
        documents.makeRoom(for: 1)
        documents.append(UInt32(document))
    }

    func copy(_ numbers: Renumbering, converting convert: (Element) -> Element = { $0 }) -> Column {
        var copy = Column()
        for index in values.indices {
            if let document = numbers[Int(documents[index])] { copy.append(convert(values[index]), of: document) }
        }
        return copy
    }

    func documents(among candidates: DocumentSet, where matches: (Element) -> Bool) -> DocumentSet {
        var found = DocumentSet(capacity: Int(documents.last ?? 0) + 1)
        for index in values.indices where candidates.contains(Int(documents[index])) && matches(values[index]) {
            found.insert(Int(documents[index]))
        }
        return found
    }

    func firstValue(of document: Int) -> Element? {
        let place = documents.indices.firstSorted { documents[$0] >= document }
        return place < documents.count && documents[place] == document ? values[place] : nil
    }
}

/// In degrees.
struct Coordinates {
    let longitude: Double
    let latitude: Double

    /// The sphere and the range of Redis' geo commands.
    private static var earthRadiusMeters: Double { 6_372_797.560856 }
    private static var latitudeMax: Double { 85.05112878 }

    init?(longitude: Double, latitude: Double) {
        guard abs(longitude) <= 180, abs(latitude) <= Self.latitudeMax else { return nil }
        self.longitude = longitude
        self.latitude = latitude
    }

    /// The longitude and the latitude, with a comma or a space between them.
    init?(text: [UInt8]) {
        let parts = text.split { $0 == UInt8(ascii: ",") || $0.isSpace }
        guard parts.count == 2, let longitude = Array(parts[0]).number, let latitude = Array(parts[1]).number else {
            return nil
        }
        self.init(longitude: longitude, latitude: latitude)
    }

    /// The haversine formula.
    func meters(to other: Coordinates) -> Double {
        let radiansPerDegree = Double.pi / 180
        let north = a2_sine((other.latitude - latitude) * radiansPerDegree / 2)
        let east = a2_sine((other.longitude - longitude) * radiansPerDegree / 2)
        let shrinking = a2_cosine(latitude * radiansPerDegree) * a2_cosine(other.latitude * radiansPerDegree)
        return 2 * Self.earthRadiusMeters * a2_arc_sine(min((north * north + shrinking * east * east).squareRoot(), 1))
    }
}

/// A vector in the precision in which its distances are computed. For the cosine it has the length 1.
enum Vector {
    case single([Float])
    case double([Double])

    init(_ components: [Double], _ format: VectorFormat) {
        let length = format.metric == .cosine ? components.reduce(0) { $0 + $1 * $1 }.squareRoot() : 1
        let scale = length > 0 ? 1 / length : 1
        self =
            format.element == .float64
            ? .double(components.map { $0 * scale }) : .single(components.map { Float($0 * scale) })
    }
}

struct VectorColumn {
    /// The components of all vectors. A field uses either `singles` or `doubles`, depending on its precision.
    private var singles: [Float] = []
    private var doubles: [Double] = []
    private var documents: [UInt32] = []
    /// Nil for a field that is scanned exactly, and while there are few vectors.
    private var signs: SignCodes?

    var footprintBytes: Int {
        singles.footprintBytes + doubles.footprintBytes + documents.footprintBytes + (signs?.footprintBytes ?? 0)
    }

    mutating func append(_ vector: Vector, of document: Int, _ format: VectorFormat) {
        documents.append(UInt32(document))
        switch vector {
        case .single(let components):
            singles.makeRoom(for: components.count)
            singles += components
            signs?.append(components[...])
            if signs?.needsNewCentre != false { encodeSigns(format) }
        case .double(let components):
            doubles.makeRoom(for: components.count)
            doubles += components
        }
    }

    private mutating func encodeSigns(_ format: VectorFormat) {
        if format.hasSignCodes, documents.count >= SignCodes.vectorCountMin { signs = SignCodes(singles, format) }
    }

    func copy(_ numbers: Renumbering, _ format: VectorFormat) -> VectorColumn {
        let kept = documents.indices.filter { numbers[Int(documents[$0])] != nil }
        func copy<Scalar>(of components: [Scalar]) -> [Scalar] {
            let dimensions = components.count / max(documents.count, 1)
            var copy: [Scalar] = []
            copy.reserveCapacity(kept.count * dimensions)
            for index in kept where dimensions > 0 { copy += components[index * dimensions..<(index + 1) * dimensions] }
            return copy
        }
        var column = VectorColumn()
        column.singles = copy(of: singles)
        column.doubles = copy(of: doubles)
        column.documents = documents.compactMap { numbers[Int($0)].map { UInt32($0) } }
        column.encodeSigns(format)
        return column
    }

    /// Visits the candidates' vectors with their distances from `target`. It may leave out those that are farther than
    /// `limit`.
    @inline(always)
    func measure(
        _ target: VectorTarget, among candidates: DocumentSet, limit: Double,
        _ body: (_ document: Int, _ distance: Double) -> Void
    ) {
        let metric = target.format.metric
        func visit(_ index: Int, _ distance: @autoclosure () -> Double) {
            guard case let document = Int(documents[index]), candidates.contains(document) else { return }
            // A NaN distance, from components that are not finite, becomes infinity, so that the vector sorts last.
            let distance = distance()
            body(document, distance.isNaN ? .infinity : distance)
        }
        switch target.vector {
        case .double(let components):
            for index in documents.indices { visit(index, distance(ofDoubles: index, to: components, metric)) }
        case .single(let components):
            func measure(_ index: Int) { visit(index, Double(distance(ofSingles: index, to: components, metric))) }
            // Estimating all vectors costs as much as a few exact distances, so it is skipped when there are few
            // candidates.
            guard let signs, let table = target.signTable, limit < .infinity, 16 * candidates.count > documents.count
            else {
                return documents.indices.forEach(measure)
            }
            signs.withVectors(near: table, limit: Float(limit), margin: target.margin) { found in
                for index in found { measure(Int(index)) }
            }
        }
    }

    /// As in Redis, the Euclidean distance is squared, and the others are 1 minus the inner product.
    private func distance(ofDoubles index: Int, to target: [Double], _ metric: VectorFormat.Metric) -> Double {
        var sum = 0.0
        for (own, other) in zip(doubles[(index * target.count)...], target) {
            sum += metric == .euclidean ? (own - other) * (own - other) : own * other
        }
        return metric == .euclidean ? sum : 1 - sum
    }

    /// Like `distance(ofDoubles:)`, for single precision. Generic SIMD code would look up its type's metadata for every
    /// vector.
    @inline(always)
    private func distance(ofSingles index: Int, to target: [Float], _ metric: VectorFormat.Metric) -> Float {
        let start = index * target.count
        let wholeCount = target.count & ~15
        var sums = SIMD16<Float>()
        singles.withUnsafeBytes { stored in
            target.withUnsafeBytes { target in
                var place = 0
                while place < wholeCount {
                    let own = stored.loadUnaligned(fromByteOffset: 4 &* (start &+ place), as: SIMD16<Float>.self)
                    let other = target.loadUnaligned(fromByteOffset: 4 &* place, as: SIMD16<Float>.self)
                    sums += metric == .euclidean ? (own - other) * (own - other) : own * other
                    place &+= 16
                }
            }
        }
        let halves = sums.lowHalf + sums.highHalf
        let quarters = halves.lowHalf + halves.highHalf
        var sum = (quarters[0] + quarters[1]) + (quarters[2] + quarters[3])
        for place in wholeCount..<target.count {
            let own = singles[start + place]
            sum += metric == .euclidean ? (own - target[place]) * (own - target[place]) : own * target[place]
        }
        return metric == .euclidean ? sum : 1 - sum
    }
}
