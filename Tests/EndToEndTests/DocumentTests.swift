/// JSON documents and streams on real processes, with the tools: the steps are in documents.py.
import Testing

extension EndToEnd {
    @Suite struct Documents {
        @Test("Documents work with files, undo and spread data", arguments: ["files", "spread"])
        func steps(name: String) throws { try runSteps(name, of: "documents.py") }

        @Test("A restored stream does not differ from its snapshot")
        func restoredStream() throws { try runSteps("restored_stream", of: "documents.py") }
    }
}
