/// A channel, pattern or queue that a node's clients subscribe to, block on, or publish to.
import A2Base

public struct Topic: Hashable, Comparable, Sendable {
    public enum Kind: UInt8, Sendable, CaseIterable {
        case channel, pattern, shardChannel
        /// A key that blocking pops take from, or a consumer group.
        case queue
    }

    public let kind: Kind
    public let name: [UInt8]

    /// The limit for a name sent to peers.
    public static let nameBytesMax = 256

    public init(_ kind: Kind, _ name: [UInt8]) {
        self.kind = kind
        self.name = name
    }

    /// The form sent to peers. A long name becomes its hash, a long pattern `*`; at worst a needless message is sent.
    public var abridged: Topic {
        if name.count <= Self.nameBytesMax { return self }
        return Topic(kind, Array((kind == .pattern ? "*" : String(name.withView { sharedHash($0, seed: 0) })).utf8))
    }

    /// Whether this pattern matches a channel.
    public func matches(_ channel: Topic) -> Bool {
        channel.kind == .channel
            && name.withView { pattern in channel.name.withView { GlobPattern(pattern).matches($0) } }
    }

    public static func < (left: Topic, right: Topic) -> Bool {
        left.kind == right.kind
            ? left.name.lexicographicallyPrecedes(right.name) : left.kind.rawValue < right.kind.rawValue
    }
}

public struct InterestChange: Equatable, Sendable {
    public let topic: Topic
    public let begins: Bool

    public static let perMessageMax = 256

    public init(_ topic: Topic, begins: Bool) {
        self.topic = topic
        self.begins = begins
    }
}

extension ByteBuffer {
    mutating func append(_ topic: Topic) {
        append(topic.kind.rawValue)
        append(varint: topic.name.count)
        append(topic.name)
    }

    mutating func append(interest changes: [InterestChange]) {
        append(varint: changes.count)
        for change in changes {
            append(change.topic)
            append(UInt8(change.begins ? 1 : 0))
        }
    }
}

extension ByteReader {
    mutating func topic() -> Topic? { Topic.Kind(rawValue: byte()).map { Topic($0, lengthPrefixed().array) } }

    mutating func interestChange() -> InterestChange? {
        guard let topic = topic(), topic.name.count <= Topic.nameBytesMax else { return nil }
        let begins = byte()
        return begins > 1 ? nil : InterestChange(topic, begins: begins == 1)
    }
}
