/// The command lines, variables and files of the earlier systems start real nodes: the steps are in switching.py.
import Testing

extension EndToEnd {
    @Suite struct Switching {
        @Test("Their options are in effect", arguments: ["a2db", "quotadb", "a3store", "atlas", "crkv", "files"])
        func steps(name: String) throws { try runSteps(name, of: "switching.py") }

        @Test("A new data directory may contain the log of its process")
        func logInNewDirectory() throws { try runSteps("log_in_new_directory", of: "switching.py") }
    }
}
