/// The replies that a keyspace's voter sends to origins, and the messages that it publishes.
///
///     reply        = 2 slot number(8) index keyCount readKeys calls outcome
///     publications = 3 (isSharded(1) channel payload) …
import A2Backlog
import A2Base
import A2Consensus
import A2NodeState
import A2PeerWire
import A2Remote

enum StrongMessageKind: UInt8 {
    case request = 1
    case reply, publications, kill
    case invalidations = 16
}

/// The thread that handles a message.
public enum ReceivingThread: Equatable {
    case runner(KeyspaceID)
    case loop(Int)

    /// Determines the thread from the message's bytes. Nil if the message is malformed, or of a kind that only a later
    /// version knows.
    public init?(_ bytes: [UInt8]) {
        switch bytes.first.flatMap(StrongMessageKind.init) {
        case .request:
            guard bytes.count > 8 else { return nil }
            self = .runner(KeyspaceID(rawValue: bytes.withView { $0.word64(at: 1).littleEndian }))
        case .publications, .kill, .invalidations: self = .loop(0)
        case .reply:
            self = bytes.withView {
                var reader = ByteReader($0.dropFirst(1))
                return .loop(RequestSlot(reading: &reader).loop)
            }
        case nil: return nil
        }
    }
}

/// The result of a request. Rows store its encoding.
enum Outcome {
    /// `replies` has one length-prefixed RESP reply for each item of the request that has run, possibly for none. The
    /// origin sends the remaining items again. `restitution` undoes a pop for a client that has gone.
    case done(replies: [UInt8], watch: WatchToken? = nil, restitution: [[UInt8]] = [])
    /// Not final: the command waits. A retry has to use `body`, in which XREAD's `$` is resolved.
    case blocked(timeoutMilliseconds: Int64, body: [UInt8])
    case cancelled
    /// Nothing has run; this is the error for every item.
    case refused([UInt8])
    /// The request has run, and its replies need too much memory.
    case overflowed
    case needsScripts
    /// The request was dropped, because its request slot has already used this higher number.
    case outdated(UInt64)
    /// The request has run, so long ago that its row has no reply any more.
    case forgotten
    /// Not final: the answer to `probeScript`. The runner is in a long script of this kind; nil if it is in none.
    case busy(ScriptKind?)
    /// Nothing has run, because the keyspace has given its keys back, and they are CRDT keys now.
    case returned

    var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 64)
        switch self {
        case .done(let replies, let watch, let restitution):
            bytes.append(UInt8(0))
            bytes.append(watch: watch)
            bytes.append(words: restitution)
            bytes.append(replies)
        case .blocked(let timeoutMilliseconds, let body):
            bytes.append(UInt8(1))
            bytes.append(varint: UInt64(min(timeoutMilliseconds, 1 << 50)))
            bytes.append(body)
        case .cancelled: bytes.append(UInt8(2))
        case .refused(let error): bytes.append([3] + error)
        case .overflowed: bytes.append(UInt8(4))
        case .needsScripts: bytes.append(UInt8(5))
        case .outdated(let number):
            bytes.append(UInt8(6))
            bytes.append(littleEndian: number)
        case .forgotten: bytes.append(UInt8(7))
        case .returned: bytes.append(UInt8(9))
        case .busy(let kind): bytes.append([8, kind == nil ? 0 : kind == .script ? 1 : 2])
        }
        return bytes.array
    }

    fileprivate init?(reading reader: inout ByteReader) {
        switch reader.byte() {
        case 0:
            let watch = reader.watch()
            let restitution = reader.words()
            self = .done(replies: reader.view(reader.remaining).array, watch: watch, restitution: restitution)
        case 1: self = .blocked(timeoutMilliseconds: Int64(reader.figure()), body: reader.view(reader.remaining).array)
        case 2: self = .cancelled
        case 3: self = .refused(reader.view(reader.remaining).array)
        case 4: self = .overflowed
        case 5: self = .needsScripts
        case 6: self = .outdated(reader.littleEndian(UInt64.self))
        case 7: self = .forgotten
        case 9: self = .returned
        case 8: self = .busy([1: .script, 2: .function][reader.byte()])
        default: return nil
        }
    }
}

/// Identifies a request in the cluster.
struct RequestID {
    let node: UInt8
    let requestSlot: RequestSlot
    let number: UInt64

    var slotKey: UInt64 { requestSlot.key(onNode: node) }
}

/// The details of a run that its origin has asked for. Rows do not store them.
struct RunDetails {
    var readKeys: [[UInt8]] = []
    var calls: ScriptCalls = []
}

struct StrongReply {
    let requestSlot: RequestSlot
    let number: UInt64
    /// The number of log entries and of keys in the state after the request.
    let index: Int
    let keyCount: Int
    let outcome: Outcome
    var details = RunDetails()

    static func message(
        _ id: RequestID, index: Int, keyCount: Int, outcome: [UInt8], details: RunDetails = RunDetails()
    )
        -> AddressedMessage
    {
        var bytes = ByteBuffer(capacity: 48 + outcome.count)
        bytes.append(StrongMessageKind.reply.rawValue)
        id.requestSlot.write(to: &bytes)
        bytes.append(littleEndian: id.number)
        bytes.append(varint: index)
        bytes.append(varint: keyCount)
        bytes.append(words: details.readKeys)
        bytes.append(calls: details.calls)
        bytes.append(outcome)
        return AddressedMessage(node: id.node, bytes: bytes.array)
    }
}

extension StrongReply {
    init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        guard reader.byte() == StrongMessageKind.reply.rawValue else { return nil }
        requestSlot = RequestSlot(reading: &reader)
        number = reader.littleEndian(UInt64.self)
        index = reader.figure()
        keyCount = reader.figure()
        details.readKeys = reader.words()
        details.calls = reader.calls()
        guard let outcome = Outcome(reading: &reader), reader.isValid else { return nil }
        self.outcome = outcome
    }
}

/// A batch's messages and notifications. The owner sends them to itself, so that they wait for the commit.
enum HeldPublications {
    static func encoded(_ publications: [Publication]) -> [UInt8] {
        var bytes = ByteBuffer()
        bytes.append(StrongMessageKind.publications.rawValue)
        for publication in publications {
            bytes.append(UInt8(publication.channel.kind == .shardChannel ? 1 : 0))
            bytes.appendCounted(publication.channel.name)
            bytes.appendCounted(publication.payload)
        }
        return bytes.array
    }

    /// Decodes the held publications, and publishes them on all nodes.
    static func publish(_ bytes: ByteView, on node: Node) {
        var reader = ByteReader(bytes.dropFirst(1))
        while !reader.isAtEnd {
            let channel = Topic(reader.byte() == 1 ? .shardChannel : .channel, reader.lengthPrefixed().array)
            let publication = Publication(channel, reader.lengthPrefixed().array, position: node.backlog.end)
            guard reader.isValid else { return }
            node.listeners.channels.deliver(publication)
            node.listeners.interest.send(publication)
        }
    }
}
