/// Parts of replies that several families write: a stored value, and a named field of a map.
import A2Backlog
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP

extension Invocation {
    /// Replies with a value as a bulk string.
    @inline(always)
    public func replyValue(_ key: KeyHandle, _ value: StringValue) throws(CommandError) {
        if case .wrongType = value { throw .wrongType }
        replyValue(value)
    }

    @inline(always)
    public func replyValue(_ value: StringValue) {
        if case .bytes(let view) = value { reply.bulk(view) } else { replyInAnyForm(value) }
    }

    @inline(never)
    @usableFromInline
    func replyInAnyForm(_ value: StringValue) {
        switch value {
        case .missing, .wrongType: reply.null()
        case .bytes(let view): reply.bulk(view)
        case .integer(let number): reply.bulk(number)
        case .shared(let block):
            if reply.bulk(shared: block.bytes, count: block.count, token: UInt(bitPattern: block.address)) {
                block.retain()
            }
        }
    }
}

extension ReplyWriter {
    public mutating func field(_ name: StaticString, _ value: String?) {
        bulk(name)
        if let value { bulk(value) } else { null() }
    }

    /// Writes null for an absent or unknown value.
    public mutating func field(_ name: StaticString, _ value: Int64?) {
        bulk(name)
        if let value { integer(value) } else { null() }
    }
}
