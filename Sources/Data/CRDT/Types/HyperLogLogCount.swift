/// HyperLogLog hashing and cardinality estimation.
import A2Base

extension HyperLogLog {
    /// The register for an element, and its minimum value once the element is added.
    public static func register(of element: ByteView) -> (index: Int, held: UInt8) {
        let hash = hash(element)
        // The sentinel bit bounds the count if all other bits are zero.
        let rest = hash >> 14 | 1 << 50
        return (Int(hash & 16383), UInt8(rest.trailingZeroBitCount + 1))
    }

    /// MurmurHash64A with Redis' seed, so that values can be imported from and exported to Redis.
    private static func hash(_ element: ByteView) -> UInt64 {
        let factor: UInt64 = 0xC6A4_A793_5BD1_E995
        var hash = 0xADC8_3B19 ^ UInt64(element.count) &* factor
        var position = 0
        while position + 8 <= element.count {
            var word = element.word64(at: position) &* factor
            word = (word ^ word >> 47) &* factor
            hash = (hash ^ word) &* factor
            position += 8
        }
        if position < element.count {
            for index in position..<element.count { hash ^= UInt64(element[index]) << UInt64(8 * (index - position)) }
            hash = hash &* factor
        }
        hash = (hash ^ hash >> 47) &* factor
        return hash ^ hash >> 47
    }

    /// Counts, for each register value, how many registers hold it.
    public struct Histogram {
        private var counts = [Int](repeating: 0, count: 64)

        public init() {}

        public mutating func add(_ held: UInt8, _ count: Int = 1) { counts[Int(held)] += count }

        /// The cardinality, by Otmar Ertl's estimator (arXiv 1702.01284).
        public var estimate: Int {
            let registers = Double(registerCount)
            var sum = registers * Self.tau((registers - Double(counts[51])) / registers)
            for held in (1...50).reversed() { sum = (sum + Double(counts[held])) * 0.5 }
            sum += registers * Self.sigma(Double(counts[0]) / registers)
            // A client can SET any registers. Full ones give an estimate above every integer, or infinity.
            return Int(exactly: (0.721347520444481703680 * registers * registers / sum).rounded()) ?? .max
        }

        private static func sigma(_ start: Double) -> Double {
            if start == 1 { return .infinity }
            var power = start
            var factor = 1.0
            var sum = start
            while true {
                power *= power
                let former = sum
                sum += power * factor
                factor += factor
                if sum == former { return sum }
            }
        }

        private static func tau(_ start: Double) -> Double {
            if start == 0 || start == 1 { return 0 }
            var root = start
            var factor = 1.0
            var sum = 1 - start
            while true {
                root = root.squareRoot()
                let former = sum
                factor *= 0.5
                sum -= (1 - root) * (1 - root) * factor
                if sum == former { return sum / 3 }
            }
        }
    }
}
