/// The seeds and the length of every randomized test.
///
/// A2_SEED alone replays one seed. A2_RUNS sets the number of seeds, or of rounds in a test that has a single seed.
/// A2_SECONDS sets the length of a search that goes by the clock. Without them each test does its part of the gate.
public enum Search {
    public static let seed: UInt64? = number("A2_SEED")
    public static let runs: Int? = number("A2_RUNS")
    public static let seconds: Double? = number("A2_SECONDS")

    static let variables = ["A2_SEED", "A2_RUNS", "A2_SECONDS"]

    /// The variables of the search, to be passed to a script that does its own. Child processes do not inherit them
    /// otherwise.
    public static var environment: [String: String] {
        variables.reduce(into: [:]) { $0[$1] = TestEnvironment.variable($1) }
    }

    /// The seeds to run. A2_RUNS overrides `count`, and A2_SEED overrides `first`; A2_SEED alone gives that one seed.
    public static func seeds(count: Int, from first: UInt64 = 0) -> Range<UInt64> {
        let start = seed ?? first
        return start..<start + UInt64(runs ?? (seed == nil ? count : 1))
    }

    /// The first seed of a fuzzer. `.ci/nightly` finds the fuzzers by their calls of this function.
    public static func fuzzerSeed(default usual: UInt64 = 1) -> UInt64 { seed ?? usual }

    /// Reads the variable as a number; nil if it is unset. Traps on invalid text, because a mistyped seed must not look
    /// like a replay that has passed.
    private static func number<Number: LosslessStringConvertible>(_ name: String) -> Number? {
        guard let text = TestEnvironment.variable(name) else { return nil }
        guard let number = Number(text) else { preconditionFailure("\(name)=\(text) is invalid: give a number") }
        return number
    }
}
