/// Quotas on real processes, with cuts and kills: the steps are in quotas.py.
import Testing

extension EndToEnd {
    @Suite struct Quotas {
        @Test("Limits hold in three regions", arguments: ["manual", "faults", "files", "shares_view"])
        func steps(name: String) throws { try runSteps(name, of: "quotas.py") }
    }
}
