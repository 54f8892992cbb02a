/// A loop's subscribers. No other thread knows which they are.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP
import Synchronization

/// The subscriptions of one connection.
struct Subscriptions {
    private var channels: Set<[UInt8]> = []
    private var patterns: Set<[UInt8]> = []
    private var shardChannels: Set<[UInt8]> = []
    fileprivate(set) var bytes = 0

    subscript(kind: Topic.Kind) -> Set<[UInt8]> {
        get { kind == .channel ? channels : kind == .pattern ? patterns : shardChannels }
        _modify {
            if kind == .channel {
                yield &channels
            } else if kind == .pattern {
                yield &patterns
            } else {
                yield &shardChannels
            }
        }
    }

    var isEmpty: Bool { channels.isEmpty && patterns.isEmpty && shardChannels.isEmpty }

    /// The count that confirms a subscription of this kind: shard channels alone, or channels and patterns together.
    func count(beside kind: Topic.Kind) -> Int {
        kind == .shardChannel ? shardChannels.count : channels.count + patterns.count
    }
}

/// The slots subscribed to each topic.
struct Subscribers {
    private var channels: [Topic: Set<Int>] = [:]
    private var patterns: [Topic: Set<Int>] = [:]
    private let table: ChannelTable
    private let loopIndex: Int

    init(_ table: ChannelTable, loopIndex: Int) {
        self.table = table
        self.loopIndex = loopIndex
    }

    mutating func apply(_ request: SubscriptionRequest, _ connection: UnsafeMutablePointer<ClientConnection>) {
        func confirm(_ name: [UInt8]?) {
            connection.reply.pointee.push(3)
            connection.reply.pointee.bulk(request.word)
            connection.reply.pointee.bulk(bytes: name)
            connection.reply.pointee.integer(connection.pointee.subscriptions.count(beside: request.kind))
        }
        var names = request.names
        if names.isEmpty {
            names = connection.pointee.subscriptions[request.kind].sorted { $0.lexicographicallyPrecedes($1) }
        }
        if names.isEmpty { confirm(nil) }
        for name in names {
            set(Topic(request.kind, name), listens: request.begins, connection)
            confirm(name)
        }
    }

    private mutating func set(_ topic: Topic, listens: Bool, _ connection: UnsafeMutablePointer<ClientConnection>) {
        let isChange =
            listens
            ? connection.pointee.subscriptions[topic.kind].insert(topic.name).inserted
            : connection.pointee.subscriptions[topic.kind].remove(topic.name) != nil
        guard isChange else { return }
        connection.pointee.subscriptions.bytes += (listens ? 1 : -1) * (topic.name.count + Session.registrationBytes)
        func update(_ slots: inout [Topic: Set<Int>]) {
            if listens {
                slots[topic, default: []].insert(connection.slot)
            } else {
                slots[topic]?.remove(connection.slot)
            }
            if slots[topic]?.isEmpty == true { slots[topic] = nil }
        }
        if topic.kind == .pattern { update(&patterns) } else { update(&channels) }
        table.count(topic, listens ? 1 : -1, onLoop: loopIndex)
        connection.session.pointee.isSubscribed = !connection.pointee.subscriptions.isEmpty
        connection.session.pointee.refreshNeedsSlowPath()
    }

    mutating func removeAll(of connection: UnsafeMutablePointer<ClientConnection>) {
        for kind in [Topic.Kind.channel, .pattern, .shardChannel] {
            for name in connection.pointee.subscriptions[kind] {
                set(Topic(kind, name), listens: false, connection)
            }
        }
    }
}

extension Subscribers {
    /// From this size on, all subscribers share one copy of a payload. A shared one is slower to send, especially over TLS.
    private static func sharedPayloadBytesMin(subscriberCount: Int, _ sockets: ClientSockets) -> Int {
        sockets.hasManyClientsForMemory ? min(max((1 << 20) / max(subscriberCount, 1), 256), 4096) : 4096
    }

    func deliver(_ publication: Publication, through sockets: ClientSockets) {
        if let slots = channels[publication.channel] { deliver(publication, to: slots, by: nil, sockets) }
        let matching = patterns.lazy.filter { $0.key.matches(publication.channel) }
        for (pattern, slots) in matching.sorted(by: { $0.key < $1.key }) {
            deliver(publication, to: slots, by: pattern, sockets)
        }
    }

    /// Sends the message to these subscribers. It is encoded once, because RESP2 and RESP3 differ only in its first
    /// byte.
    private func deliver(_ publication: Publication, to slots: Set<Int>, by pattern: Topic?, _ sockets: ClientSockets) {
        var message = ReplyWriter(capacity: 256)
        message.array(pattern == nil ? 3 : 4)
        message.bulk(pattern != nil ? "pmessage" : publication.channel.kind == .channel ? "message" : "smessage")
        if let pattern { message.bulk(bytes: pattern.name) }
        message.bulk(bytes: publication.channel.name)
        let block =
            publication.payload.count < Self.sharedPayloadBytesMin(subscriberCount: slots.count, sockets)
            ? nil : publication.payload.withView { CountedBlock.copying($0) }
        if block == nil { message.bulk(bytes: publication.payload) }
        func send(to slot: Int) {
            sockets.push(to: slot) { reply in
                reply.buffer.append(UInt8(ascii: reply.protocolVersion == 3 ? ">" : "*"))
                reply.buffer.append(message.buffer.view.dropFirst(1))
                guard let block else { return }
                block.retain()
                reply.bulk(shared: block.bytes, count: block.count, token: UInt(bitPattern: block.address))
            }
        }
        // Sort the subscribers only in a simulation, which needs a repeatable order. Sorting thousands of them is slow.
        if SimulationHooks.current == nil { slots.forEach(send) } else { slots.sorted().forEach(send) }
        block?.release()
        sockets.pushedBytes += slots.count * (message.buffer.count + (block == nil ? 0 : 128))
    }
}
