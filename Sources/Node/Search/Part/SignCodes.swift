/// One bit for each dimension of a part's vectors, from which a query learns which of them cannot be near.
///
/// A code has the signs of a vector's difference from the part's centre, because the embeddings of many models all point
/// the same way. The signs and one factor estimate an inner product without bias, as in RaBitQ (Gao and Long, 2024), and
/// the factor bounds the standard error too. So estimates of different parts compare, and a query needs only one pass: it
/// measures the vectors whose estimate, less a margin, beats the results so far. That holds only if no dimension stands
/// out, so all vectors are rotated first.
import A2Base
import A2CIntrinsics

struct SignCodes {
    private let metric: VectorFormat.Metric
    private let centre: [Float]
    private let centreSquares: Float
    /// See `a2_block_codes`. A vector's scale is the length of one sign, and its offset is the part of a distance that
    /// does not depend on the query.
    private var blocks: [UInt8] = []
    private var count = 0
    /// The number of vectors from which the centre was computed.
    private let centredCount: Int

    /// Codes are used only from these sizes on: fewer dimensions estimate too roughly, and fewer vectors are as quick
    /// to measure.
    static var dimensionsMin: Int { 128 }
    static var vectorCountMin: Int { 16 }
    /// The centre is computed from at most this many vectors, because more would hardly move their mean.
    private static var centredCountMax: Int { 256 }
    private static var blockCount: Int { Int(a2_block_codes) }

    init(_ components: [Float], _ format: VectorFormat) {
        let dimensions = format.dimensions
        centredCount = components.count / dimensions
        metric = format.metric
        var sums = [Float](repeating: 0, count: dimensions)
        let sampleCount = min(centredCount, Self.centredCountMax)
        for vector in 0..<sampleCount {
            for place in 0..<dimensions { sums[place] += components[vector * dimensions + place] }
        }
        centre = rotated(sums.map { $0.isFinite ? $0 / Float(sampleCount) : 0 })
        centreSquares = centre.reduce(0) { $0 + $1 * $1 }
        blocks.reserveCapacity((centredCount + Self.blockCount - 1) / Self.blockCount * blockBytes)
        for vector in 0..<centredCount { append(components[(vector * dimensions)...]) }
    }

    fileprivate static func rowCount(dimensions: Int) -> Int { (dimensions + 15) / 16 * 2 }

    private var rowCount: Int { Self.rowCount(dimensions: centre.count) }
    private var blockBytes: Int { Self.blockCount * (rowCount + 2 * MemoryLayout<Float>.size) }
    /// The factor of the inner product in the metric's distance.
    private var weight: Float { metric == .euclidean ? 2 : 1 }
    var footprintBytes: Int { centre.footprintBytes + blocks.footprintBytes }
    var needsNewCentre: Bool { centredCount < Self.centredCountMax && count >= 2 * centredCount }

    /// Adds one vector, which is the start of `components`. Further components are ignored.
    mutating func append(_ components: ArraySlice<Float>) {
        let place = count % Self.blockCount
        if place == 0 {
            blocks.makeRoom(for: blockBytes)
            blocks += repeatElement(0, count: blockBytes)
        }
        count += 1
        let centre = centre
        let start = blocks.count - blockBytes
        let factors = start + Self.blockCount * rowCount + place * MemoryLayout<Float>.size
        rotated(Array(components.prefix(centre.count))).withUnsafeBufferPointer { vector in
            guard let vector = vector.baseAddress else { return }
            let residual = a2_residual_of(vector, centre, centre.count)
            let scale = residual.magnitudes > 0 ? residual.squares / residual.magnitudes : 0
            // A query sums its own components by the signs, so the centre's share is taken out here.
            let offset =
                (metric == .euclidean ? residual.squares : -residual.product_with_centre)
                + weight * scale * residual.centre_with_signs
            blocks.withUnsafeMutableBytes { blocks in
                let column = start + place % 16 * 2 + place / 16
                for index in centre.indices {
                    blocks[column + index / 8 * Self.blockCount] |=
                        (vector[index] > centre[index] ? 1 : 0) << (index % 8)
                }
                blocks.storeBytes(of: scale, toByteOffset: factors, as: Float.self)
                blocks.storeBytes(of: offset, toByteOffset: factors + 4 * Self.blockCount, as: Float.self)
            }
        }
    }

    /// Passes to `body` the indexes of the vectors whose distance may be `limit` or less, and of those whose estimate
    /// is NaN.
    @inline(always)
    func withVectors(
        near table: SignTable, limit: Float, margin: Float,
        _ body: (UnsafeMutableBufferPointer<UInt32>) -> Void
    ) {
        let residual = a2_residual_of(table.components, centre, centre.count)
        let highest = table.lowestSum + margin * (residual.squares + table.roundingSquares).squareRoot()
        let shared = metric == .euclidean ? residual.squares : 1 - residual.product_with_centre - centreSquares
        let bound = a2_code_bound(intercept: -weight * highest, slope: -weight * table.step, limit: limit - shared)
        withUnsafeTemporaryAllocation(of: UInt32.self, capacity: count) { found in
            guard let start = found.baseAddress else { return }
            body(found.extracting(..<a2_near_codes(blocks, count, rowCount, table.levels, bound, start)))
        }
    }
}

/// The inner products of a query's vector with all 16 combinations of signs, for every four of its dimensions. One table
/// serves all parts.
struct SignTable {
    fileprivate let components: [Float]
    /// The inner product with a vector's signs is about `lowestSum`, plus `step` times the sum of the levels that it selects.
    fileprivate var levels: [UInt8] = []
    fileprivate let lowestSum: Float
    fileprivate let step: Float
    /// The error of the levels, as an addition to the squared length that bounds the error of the signs.
    fileprivate let roundingSquares: Float

    init(_ target: [Float]) {
        let components = rotated(target)
        self.components = components
        let groups = (0..<2 * SignCodes.rowCount(dimensions: components.count)).map { group in
            var four = SIMD4<Float>()
            for lane in 0..<4 where 4 * group + lane < components.count { four[lane] = components[4 * group + lane] }
            return four
        }
        let magnitudes = groups.map { abs($0.x) + abs($0.y) + abs($0.z) + abs($0.w) }
        let top = Float(min(63, Int(UInt16.max) / groups.count))
        lowestSum = -magnitudes.reduce(0, +)
        step = 2 * (magnitudes.max() ?? 0) / top
        roundingSquares = step * step * Float(groups.count) / 4
        levels.reserveCapacity(16 * groups.count)
        for (four, magnitude) in zip(groups, magnitudes) {
            for signs in 0..<16 {
                var sum = magnitude
                for lane in 0..<4 { sum += signs >> lane & 1 == 1 ? four[lane] : -four[lane] }
                let level = sum / step + 0.5
                levels.append(level > 0 ? UInt8(min(level, top)) : 0)
            }
        }
    }
}

/// Applies a fixed pseudorandom rotation, which keeps all distances and spreads each component over many dimensions.
///
/// It flips some signs and takes the Walsh-Hadamard transform (Ailon and Chazelle, 2009). That needs a power of two, so
/// it runs on the first components and then on the last.
private func rotated(_ components: consuming [Float]) -> [Float] {
    var components = components
    let width = 1 << (Int.bitWidth - 1 - components.count.leadingZeroBitCount)
    let scale = 1 / Float(width).squareRoot()
    var random = SeededRandom(seed: 1)
    components.withUnsafeMutableBufferPointer { all in
        guard let first = all.baseAddress else { return }
        func transform(_ block: UnsafeMutablePointer<Float>) {
            var signs: UInt64 = 0
            for index in 0..<width {
                if index % 64 == 0 { signs = random.next() }
                block[index] *= Float(bitPattern: scale.bitPattern | UInt32(truncatingIfNeeded: signs &>> index) << 31)
            }
            var span = 1
            while span < width {
                for pair in 0..<width / 2 {
                    let low = pair &+ (pair & -span)
                    let other = block[low &+ span]
                    block[low &+ span] = block[low] - other
                    block[low] += other
                }
                span *= 2
            }
        }
        transform(first)
        transform(first + all.count - width)
    }
    return components
}
