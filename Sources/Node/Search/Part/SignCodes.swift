/// One bit for each dimension of a part's vectors, from which a query learns which of them cannot be near.
///
/// A code has the signs of a vector's difference from the part's centre, because the embeddings of many models all point
/// the same way. The signs and one factor estimate an inner product without bias, as in RaBitQ (Gao and Long, 2024), and
/// the factor bounds the standard error too. So estimates of different parts compare, and a query needs only one pass: it
/// measures the vectors whose estimate, less a margin, beats the results so far.
import A2CIntrinsics

struct SignCodes {
    private let metric: VectorFormat.Metric
    private let centre: [Float]
    private let centreSquares: Float
    private var codes: [UInt64] = []
    /// Two for each vector: the length of one sign, and the part of a distance that does not depend on the query.
    private var factors: [Float] = []
    /// The number of vectors from which the centre was computed.
    private let centredCount: Int

    /// Fewer dimensions give too rough an estimate, and fewer vectors are measured as quickly.
    static var dimensionsMin: Int { 128 }
    static var vectorCountMin: Int { 16 }
    /// The mean of this many vectors hardly moves.
    private static var centredCountMax: Int { 256 }
    private static var planeCount: Int { 4 }

    init(_ components: [Float], _ format: VectorFormat) {
        let dimensions = format.dimensions
        centredCount = components.count / dimensions
        metric = format.metric
        var sums = [Float](repeating: 0, count: dimensions)
        let sampleCount = min(centredCount, Self.centredCountMax)
        for vector in 0..<sampleCount {
            for place in 0..<dimensions { sums[place] += components[vector * dimensions + place] }
        }
        centre = sums.map { $0.isFinite ? $0 / Float(sampleCount) : 0 }
        centreSquares = centre.reduce(0) { $0 + $1 * $1 }
        codes.reserveCapacity(centredCount * wordCount)
        factors.reserveCapacity(2 * centredCount)
        for vector in 0..<centredCount { append(components[(vector * dimensions)...]) }
    }

    private var count: Int { factors.count / 2 }
    private var wordCount: Int { (centre.count + 63) / 64 }
    var footprintBytes: Int { centre.footprintBytes + codes.footprintBytes + factors.footprintBytes }
    var needsNewCentre: Bool { centredCount < Self.centredCountMax && count >= 2 * centredCount }

    /// Adds the vector with which the components begin.
    mutating func append(_ components: ArraySlice<Float>) {
        let wordCount = wordCount
        let centre = centre
        codes.makeRoom(for: wordCount)
        codes += repeatElement(0, count: wordCount)
        factors.makeRoom(for: 2)
        components.withUnsafeBufferPointer { vector in
            guard let vector = vector.baseAddress else { return }
            let residual = a2_residual_of(vector, centre, centre.count)
            codes.withUnsafeMutableBufferPointer { codes in
                guard let code = codes.baseAddress?.advanced(by: codes.count - wordCount) else { return }
                a2_bit_planes(vector, centre, centre.count, residual.largest_magnitude, 1, code)
            }
            factors.append(residual.magnitudes > 0 ? residual.squares / residual.magnitudes : 0)
            factors.append(metric == .euclidean ? residual.squares : -residual.product_with_centre)
        }
    }

    /// Visits the vectors whose distance may be `limit` or less, and any whose estimate is no number.
    @inline(always)
    func forEachVector(near target: [Float], limit: Float, margin: Float, _ body: (Int) -> Void) {
        let residual = a2_residual_of(target, centre, centre.count)
        let step = residual.largest_magnitude / 8
        // The inner product of the query's difference with a vector's signs is `step * (7.5 * dimensions - distance)`.
        let weight: Float = metric == .euclidean ? 2 : 1
        let highest = weight * (step * 7.5 * Float(centre.count) + margin * residual.squares.squareRoot())
        let shared = metric == .euclidean ? residual.squares : 1 - residual.product_with_centre - centreSquares
        let bound = a2_code_bound(intercept: -highest, slope: weight * step, limit: limit - shared)
        withUnsafeTemporaryAllocation(of: UInt64.self, capacity: Self.planeCount * wordCount) { planes in
            withUnsafeTemporaryAllocation(of: UInt32.self, capacity: count) { found in
                guard let planes = planes.baseAddress, let found = found.baseAddress else { return }
                a2_bit_planes(target, centre, centre.count, step, Int32(Self.planeCount), planes)
                for place in 0..<a2_near_codes(codes, factors, count, wordCount, planes, bound, found) {
                    body(Int(found[place]))
                }
            }
        }
    }
}
