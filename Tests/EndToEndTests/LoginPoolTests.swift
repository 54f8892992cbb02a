/// Clients that never log in, on every port. The steps are in logins.py.
import Testing

extension EndToEnd {
    @Suite struct LoginPool {
        @Test(
            "Clients without a login take nothing that others need",
            arguments: ["memory", "slots", "deadline", "share"])
        func steps(name: String) throws { try runGRPCSteps(name, of: "logins.py") }

        @Test("A leak of connections leaves the node the descriptors that it needs")
        func openFiles() throws { try runGRPCSteps("open_files", of: "logins.py") }
    }
}
