/// The replacement of a data directory's state, cut short at each of its steps.
import A2Base
import A2Simulator
import A2Storage
import Testing

@Suite struct ReplacementTests {
    private static let path = "/data"

    private static func files(of state: String) -> [String] {
        ["snapshot/\(state)", "strong/\(state)/checkpoint", "strong/shared/\(state)"]
            + (state == "old" ? ["backup"] : [])
    }

    private func replace(with state: String, on disk: SimDisk) throws {
        try DataDirectory.replaceState(in: Self.path, on: disk, processIdentifier: 1) { directory in
            for folder in ["strong", "strong/\(state)", "strong/shared"] {
                try disk.makeDirectory("\(directory.path)/\(folder)", permissions: 0)
            }
            for name in Self.files(of: state) {
                disk.close(try disk.open("\(directory.path)/\(name)", for: .creating, permissions: 0))
            }
            for folder in ["snapshot", "strong", "strong/\(state)", "strong/shared"] {
                try disk.syncDirectory("\(directory.path)/\(folder)")
            }
            _ = try IdentityFile(creating: Identity(owner: StoredLife.owner, clusterName: state), in: directory)
        }
    }

    /// Opens the directory as a node does, and checks that it has all of one state and nothing else.
    private func stateAtStart(on disk: SimDisk) throws -> String {
        let directory = try DataDirectory(Self.path, on: disk, for: .serving(processIdentifier: 2))
        let state = try IdentityFile(opening: directory).identity.clusterName
        let expected = Self.files(of: state) + ["LOCK", "MANIFEST", "identity"]
        #expect(disk.paths.filter { !$0.hasSuffix(".tmp") } == expected.map { "\(Self.path)/\($0)" }.sorted())
        return state
    }

    @Test("After a crash at any step, a node starts with the old state or the new one", arguments: [false, true])
    func crashes(losesPower: Bool) throws {
        var states: [String] = []
        var isComplete = false
        while !isComplete {
            let disk = SimDisk(seed: UInt64(states.count))
            try replace(with: "old", on: disk)
            disk.operationsLeft = states.count
            isComplete = (try? replace(with: "new", on: disk)) != nil
            if losesPower { disk.crash() } else { disk.kill() }
            states.append(try stateAtStart(on: disk))
        }
        #expect(states.first == "old" && states.last == "new")
    }

    @Test("A first restore that a crash has cut short is not taken for a new directory, and can be repeated")
    func unfinished() throws {
        let disk = SimDisk(seed: 0)
        try? DataDirectory.replaceState(in: Self.path, on: disk, processIdentifier: 1) { _ in disk.operationsLeft = 0 }
        disk.kill()
        #expect(throws: StorageError.self) { try stateAtStart(on: disk) }
        try replace(with: "new", on: disk)
        #expect(try stateAtStart(on: disk) == "new")
    }
}
