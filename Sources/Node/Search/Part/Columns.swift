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

    func documents(among candidates: DocumentSet, where matches: (Element) -> Bool) -> DocumentSet {
        var found = DocumentSet(capacity: Int(documents.last ?? 0) + 1)
        for index in values.indices where candidates.contains(Int(documents[index])) && matches(values[index]) {
            found.insert(Int(documents[index]))
        }
        return found
    }

    func firstValue(of document: Int) -> Element? {
        var low = 0
        var high = documents.count
        while low < high {
            let middle = (low + high) / 2
            if documents[middle] < document { low = middle + 1 } else { high = middle }
        }
        return low < documents.count && documents[low] == document ? values[low] : nil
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
    /// The components of all vectors. A field uses one of the two.
    private var singles: [Float] = []
    private var doubles: [Double] = []
    private var documents: [UInt32] = []

    var footprintBytes: Int { singles.footprintBytes + doubles.footprintBytes + documents.footprintBytes }

    mutating func append(_ vector: Vector, of document: Int) {
        documents.append(UInt32(document))
        switch vector {
        case .single(let components):
            singles.makeRoom(for: components.count)
            singles += components
        case .double(let components):
            doubles.makeRoom(for: components.count)
            doubles += components
        }
    }

    /// For each document the distance of its nearest vector; NaN if it has none, or is no candidate.
    func distances(to target: Vector, _ metric: VectorFormat.Metric, among candidates: DocumentSet, documentCount: Int)
        -> [Double]
    {
        var distances = [Double](repeating: .nan, count: documentCount)
        func scan<Scalar: BinaryFloatingPoint & SIMDScalar>(_ stored: [Scalar], _ target: [Scalar]) {
            stored.withUnsafeBytes { stored in
                target.withUnsafeBytes { target in
                    for index in documents.indices where candidates.contains(Int(documents[index])) {
                        let vector = UnsafeRawBufferPointer(rebasing: stored[(index * target.count)...])
                        let distance = Double(Self.distance(vector, target, metric) as Scalar)
                        // Components that are not finite put a vector last.
                        let document = Int(documents[index])
                        distances[document] = .minimum(distances[document], distance.isNaN ? .infinity : distance)
                    }
                }
            }
        }
        switch target {
        case .single(let components): scan(singles, components)
        case .double(let components): scan(doubles, components)
        }
        return distances
    }

    /// As in Redis, the Euclidean distance is squared, and the others are 1 minus the inner product.
    @inline(__always)
    private static func distance<Scalar: BinaryFloatingPoint & SIMDScalar>(
        _ vector: UnsafeRawBufferPointer, _ target: UnsafeRawBufferPointer, _ metric: VectorFormat.Metric
    ) -> Scalar {
        guard let left = vector.baseAddress, let right = target.baseAddress else { return 0 }
        let step = MemoryLayout<SIMD16<Scalar>>.size
        let wholeBytes = target.count - target.count % step
        var sums = SIMD16<Scalar>.zero
        for offset in stride(from: 0, to: wholeBytes, by: step) {
            let own = left.loadUnaligned(fromByteOffset: offset, as: SIMD16<Scalar>.self)
            let other = right.loadUnaligned(fromByteOffset: offset, as: SIMD16<Scalar>.self)
            sums += metric == .euclidean ? (own - other) * (own - other) : own * other
        }
        var sum = sums.sum()
        for offset in stride(from: wholeBytes, to: target.count, by: MemoryLayout<Scalar>.size) {
            let own = left.load(fromByteOffset: offset, as: Scalar.self)
            let other = right.load(fromByteOffset: offset, as: Scalar.self)
            sum += metric == .euclidean ? (own - other) * (own - other) : own * other
        }
        return metric == .euclidean ? sum : 1 - sum
    }
}
