/// Transactions and scripts patch a large string without copying it, and can still be rolled back.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct LargeStringDrafts {
        @Test("A draft's patches give what single commands give, alone and with a peer")
        func patches() throws { try runSteps("patches", of: "large_strings.py") }
    }
}
