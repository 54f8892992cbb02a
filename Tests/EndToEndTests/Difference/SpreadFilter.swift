/// Gives the generated keys hash tags, and leaves out the commands that spread data refuses by design.
import A2Base
import A2Commands
import A2NodeState
import A2TestSupport

struct SpreadFilter {
    private var random: SeededRandom
    private var isInTransaction = [false, false]
    /// Each connection keeps its tag from WATCH to EXEC.
    private var isWatching = [false, false]
    private var tags = [0, 0]

    private static let tagCount = 5
    private static let splitCommands: Set<String> = ["MGET", "MSET", "DEL", "UNLINK", "EXISTS", "TOUCH"]
    private static let needSeveralNodes: Set<String> = ["KEYS", "SCAN", "DBSIZE", "RANDOMKEY", "FLUSHDB", "FLUSHALL"]

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    mutating func noteNewConnections() {
        isInTransaction = [false, false]
        isWatching = [false, false]
    }

    mutating func allowed(_ batch: [Step]) -> [Step] {
        batch.compactMap { step in
            var step = StrongFilter.allowingForCommits(step)
            let connection = step.connection
            if !isInTransaction[connection], !isWatching[connection], !step.isTiedToPrevious, random.below(4) == 0 {
                tags[connection] = random.below(Self.tagCount)
            }
            switch step.action {
            case .command(let command, let comparison):
                guard admits(command, on: connection) else { return nil }
                step.action = .command(tagged(command, on: connection, maySplit: !step.isTiedToPrevious), comparison)
            case .procedure(.awaitExpiry(let key)):
                step.action = .procedure(.awaitExpiry(key: tag(tags[connection]) + key))
            case .procedure: break
            }
            return step
        }
    }

    private func tag(_ number: Int) -> [UInt8] { Array("{\(number)}".utf8) }

    private mutating func admits(_ command: [[UInt8]], on connection: Int) -> Bool {
        let words = command.map { String(decoding: $0, as: UTF8.self).uppercased() }
        switch words[0] {
        case "MULTI": if words.count == 1 { isInTransaction[connection] = true }
        case "WATCH": isWatching[connection] = true
        case "EXEC", "DISCARD", "RESET":
            guard words.count == 1 else { break }
            if isInTransaction[connection] || words[0] == "RESET" { isWatching[connection] = false }
            isInTransaction[connection] = false
        // The node has peers and allows debugging, which the oracle does not.
        case "DEBUG", "ROLE", "WAIT": return false
        // A node with peers generates sequence numbers that contain its id.
        case "XADD": if words.contains(where: { $0.hasSuffix("-*") }) { return false }
        default: break
        }
        return !isInTransaction[connection]
            || !StrongFilter.outsideTransactions.union(Self.needSeveralNodes).contains(words[0])
                && words.dropFirst().first != "HELP"
    }

    private mutating func tagged(_ command: [[UInt8]], on connection: Int, maySplit: Bool) -> [[UInt8]] {
        let name = String(decoding: command[0], as: UTF8.self).uppercased()
        guard command[0].withView({ CommandTable.shared.find($0) }) != nil else { return command }
        var places: Set<Int> = []
        Transaction(words: command).forEach { _, arguments in
            guard let row = CommandTable.shared.row(of: arguments), row.pointee.accepts(argumentCount: arguments.count)
            else { return }
            row.pointee.forEachKey(arguments) { index, _ in places.insert(index) }
        }
        // The script uses its first argument as an undeclared key.
        if name == "EVAL", !places.isEmpty { places.insert(4) }
        if name.hasPrefix("SORT") {
            places.formUnion(command.indices.filter { command[$0].contains(UInt8(ascii: "*")) })
        }
        let isSplit = maySplit && Self.splitCommands.contains(name) && !isInTransaction[connection]
        return command.indices.map { index in
            guard places.contains(index) else { return command[index] }
            return tag(isSplit ? random.below(Self.tagCount) : tags[connection]) + command[index]
        }
    }
}
