/// The layers hold: SwiftPM lets a target import what it does not depend on, so these tests do not.
import Testing

@Suite struct LayerTests {
    private let rules = LayerRules(layout: SourceTree.layout)

    @Test("Modules use only earlier rows of Package.swift, and pure ones only pure ones")
    func package() { report(rules.checkPackage().map(\.description)) }

    @Test("Every import follows the table, and pure modules have no async, existential or package access")
    func sources() { report(SourceTree.swift.flatMap { rules.check($0) }.map(\.description)) }

    @Test("The files and the table are found")
    func tree() {
        #expect(SourceTree.swift.count > 50)
        let pure = Set(SourceTree.layout.modules.filter(\.isPure).map(\.name))
        #expect(pure.isSuperset(of: ["Base", "Keyspace", "Commands", "Execution", "Replication", "Strong", "Remote"]))
        #expect(pure.isDisjoint(with: ["OS", "Server", "CLinux", "a2"]))
    }
}
