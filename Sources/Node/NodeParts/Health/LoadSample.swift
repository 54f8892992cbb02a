/// Samples of what the commands of applications cost, from which the health report names the largest contributor.
import A2Base

/// Connections that differ only in their ports belong to one application.
public struct ClientOrigin: Hashable, Sendable {
    public let host: [UInt8]
    public let name: [UInt8]

    public init(_ session: borrowing Session) {
        host = Array(session.host)
        name = Array(session.name.prefix(64))
    }

    /// For a client of which only the address is known.
    public init(address: [UInt8]) {
        host = Array(address[..<(address.lastIndex(of: UInt8(ascii: ":")) ?? 0)])
        name = []
    }

    /// The host and the client's name, for reports. The name needs no escaping, because it has only printable
    /// characters.
    public var text: String { (host.isEmpty ? "this machine" : host.text) + (name.isEmpty ? "" : " (\(name.text))") }
}

public struct LoadSample: Sendable {
    public enum Measure: Sendable { case requests, ticks, bytes, misses, writtenBytes }

    public let row: Int
    /// The command's first key; nil if it has none.
    public private(set) var key: [UInt8]?
    public let client: ClientOrigin
    /// The number of commands that this sample represents.
    private let weight: Int
    private let ticks: Int
    private let requestBytes: Int
    private let isWrite: Bool
    public var replyBytes = 0
    public var misses = 0

    public init(
        _ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session, weight: Int,
        ticks: UInt64
    ) {
        row = command.pointee.index
        client = ClientOrigin(session)
        self.weight = weight
        self.ticks = Int(clamping: ticks)
        requestBytes = arguments.totalBytes
        isWrite = command.pointee.flags.contains(.write)
        var first: Int?
        command.pointee.forEachKey(arguments) { index, _ in first = first ?? index }
        key = first.map { Array(arguments[$0].raw.prefix(200)) }
    }

    public subscript(measure: Measure) -> Double {
        let amount =
            switch measure {
            case .requests: 1
            case .ticks: ticks
            case .bytes: requestBytes + replyBytes
            case .misses: misses
            case .writtenBytes: isWrite ? requestBytes : 0
            }
        return Double(amount) * Double(weight)
    }

    /// The key as a pattern without its id: `user:*` for `user:17:cart`.
    public var prefix: [UInt8]? {
        key.map { key in
            let word = key.prefix { $0 &- UInt8(ascii: "0") >= 10 }
            return Array(word.lastIndex(of: UInt8(ascii: ":")).map { word[...$0] } ?? word) + "*".utf8
        }
    }
}

extension [LoadSample] {
    /// The group with the largest share of a measure; nil if that share is below a third. The earliest sample decides a
    /// tie.
    public func largest<Group: Hashable>(_ measure: LoadSample.Measure, by group: (LoadSample) -> Group?) -> Group? {
        var sums: [Group: Double] = [:]
        var total = 0.0
        var best: (group: Group, sum: Double)?
        for sample in self {
            total += sample[measure]
            guard let name = group(sample) else { continue }
            let sum = (sums[name] ?? 0) + sample[measure]
            sums[name] = sum
            if sum > (best?.sum ?? 0) { best = (name, sum) }
        }
        return best.flatMap { $0.sum * 3 >= total ? $0.group : nil }
    }
}

/// Chooses one in eight of the commands that `SamplePace` selects, and the command after it.
///
/// The fast path measures neither replies nor misses. So the counters are read after both commands, and their
/// difference is attributed to the second.
public struct LoadSampler {
    public struct Counters {
        let outputBytes: Int
        let misses: UInt64
        let endTicks: UInt64

        public init(outputBytes: Int, misses: UInt64, endTicks: UInt64) {
            self.outputBytes = outputBytes
            self.misses = misses
            self.endTicks = endTicks
        }
    }

    private var weight = 0
    private var samplesLeft = 1
    private var before: Counters?
    private var random = SeededRandom(seed: 2)

    public init() {}

    /// Whether the counters have been read after the first command of a pair, so that the very next command has to be
    /// sampled too.
    public var needsNext: Bool { before != nil }

    /// Takes one sampled command, and the counters after it. Returns its weight, reply length and misses if it is the
    /// second command of a pair. Otherwise returns nil, and carries its weight over to the next result.
    public mutating func take(weight added: Int, ticks: UInt64, _ after: Counters)
        -> (weight: Int, replyBytes: Int, misses: Int)?
    {
        weight += added
        guard let before = before.take() else {
            samplesLeft -= 1
            if samplesLeft == 0 { self.before = after }
            return nil
        }
        samplesLeft = 1 + random.below(13)
        // Within a pipeline, one command begins when the last one ends, and the output still has the earlier replies.
        let earlierBytes = after.endTicks &- ticks == before.endTicks ? before.outputBytes : 0
        return (
            exchange(&weight, with: 0), max(after.outputBytes - earlierBytes, 0),
            Int(clamping: after.misses &- before.misses)
        )
    }
}
