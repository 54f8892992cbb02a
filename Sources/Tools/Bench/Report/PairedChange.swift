/// The change of a metric from A to B, from rounds that measured both.
///
/// Each round gives one ratio, so background load that lasts a round cancels out. The mean is geometric, so it is
/// symmetric in A and B.
import A2Base
import A2OS

struct PairedChange {
    /// B over A.
    let ratio: Double
    /// Half the width of the 95% confidence interval of the logarithm of `ratio`.
    private let spread: Double

    /// Nil with fewer than two rounds that measured something.
    init?(_ pairs: [(Double, Double)]) {
        let logarithms = pairs.filter { $0.0 > 0 && $0.1 > 0 }.map { Math.log($0.1 / $0.0) }
        guard logarithms.count > 1 else { return nil }
        let count = Double(logarithms.count)
        let mean = logarithms.reduce(0, +) / count
        let variance = logarithms.reduce(0) { $0 + ($1 - mean) * ($1 - mean) } / (count - 1)
        ratio = Math.exp(mean)
        spread = Self.student(degrees: logarithms.count - 1) * (variance / count).squareRoot()
    }

    /// Student's t: with few rounds, two standard errors would mistake noise for a difference.
    private static func student(degrees: Int) -> Double {
        degrees <= 6 ? [12.71, 4.30, 3.18, 2.78, 2.57, 2.45][degrees - 1] : 1.96 + 2.8 / Double(degrees)
    }

    /// Half the width of the 95% confidence interval, in the units of `ratio`.
    var noise: Double { ratio * Math.sinh(min(spread, 10)) }

    func counts(threshold: Double) -> Bool { abs(Math.log(ratio)) > spread && abs(ratio - 1) > threshold }

    /// "9% faster (±4%)"; nil if the difference is not significant.
    func phrase(more: String, less: String, threshold: Double) -> String? {
        counts(threshold: threshold)
            ? "\(Self.percent(ratio - 1)) \(ratio > 1 ? more : less) (±\(Self.percent(noise)))" : nil
    }

    /// "+1% ±4%".
    var text: String { "\(ratio < 1 ? "-" : "+")\(Self.percent(ratio - 1)) ±\(Self.percent(noise))" }

    private static func percent(_ share: Double) -> String {
        String(fixed: abs(share) * 100, decimals: abs(share) < 0.02 ? 1 : 0) + "%"
    }

    func json(threshold: Double) -> JSONValue {
        [
            "change": .number(ratio - 1), "noise": .number(noise), "counts": .boolean(counts(threshold: threshold)),
        ]
    }
}
