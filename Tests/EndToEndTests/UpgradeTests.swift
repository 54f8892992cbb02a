/// Upgrades between releases: real nodes that change their binary under load.
import Testing

extension EndToEnd {
    @Suite struct Upgrades {
        @Test("Nodes are upgraded one by one and one is taken back, without an error or a lost write")
        func rolling() throws { try runSteps("rolling", of: "upgrades.py") }
    }
}
