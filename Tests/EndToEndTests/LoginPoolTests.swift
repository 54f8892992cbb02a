/// Clients that never log in, on every port. The steps are in logins.py.
import Testing

extension EndToEnd {
    @Suite struct LoginPool {
        @Test("Clients without a login take nothing that others need", arguments: ["memory", "slots", "deadline"])
        func steps(name: String) throws { try runGRPCSteps(name, of: "logins.py") }
    }
}
