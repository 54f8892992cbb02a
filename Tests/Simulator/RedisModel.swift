/// A Redis of a few keys: what one server alone would reply and hold, written without regard for anything
/// below it. Each command a node runs is run here too, on what the node showed just before.
import A2Base
import A2CRDT
import A2RESP

public struct RedisModel: Equatable {
    public var keys: [[UInt8]: KeyView] = [:]
    public var now: Int64

    public init(now: Int64) { self.now = now }

    public typealias Bytes = [UInt8]

    private struct Failure: Error {
        let text: String
        static let wrongType = Failure(text: "WRONGTYPE Operation against a key holding the wrong kind of value")
        static let notInteger = Failure(text: "ERR value is not an integer or out of range")
        static let tooLong = Failure(text: "ERR string exceeds maximum allowed size (proto-max-bulk-len)")
        static let bitOffset = Failure(text: "ERR bit offset is not an integer or out of range")
    }

    public mutating func run(_ arguments: [Bytes]) -> ReplyValue {
        do { return try execute(arguments) } catch let failure as Failure {
            return .error(Array(failure.text.utf8))
        } catch { preconditionFailure("\(error)") }
    }

    private func string(_ key: Bytes) throws -> Bytes? {
        switch keys[key]?.value {
        case nil: return nil
        case .collection: throw Failure.wrongType
        case .string(let bytes): return bytes
        }
    }

    /// The pairs of a hash or a sorted set.
    private func pairs(_ key: Bytes, _ type: ValueType = .hash) throws -> [(name: Bytes, value: Bytes)] {
        let parts = try elements(key, type)
        return stride(from: 0, to: parts.count, by: 2).map { (parts[$0], parts[$0 + 1]) }
    }

    private mutating func store(
        _ key: Bytes, _ pairs: [(name: Bytes, value: Bytes)], _ type: ValueType = .hash
    ) {
        keys[key] =
            pairs.isEmpty ? nil : KeyView(value: VisibleValue(type, cells: pairs), deadline: keys[key]?.deadline)
    }

    private func elements(_ key: Bytes, _ type: ValueType) throws -> [Bytes] {
        switch keys[key]?.value {
        case nil: return []
        case .collection(type, let elements): return elements
        case .string, .collection: throw Failure.wrongType
        }
    }

    private mutating func store(_ key: Bytes, elements: [Bytes], _ type: ValueType) {
        keys[key] =
            elements.isEmpty ? nil : KeyView(value: .collection(type, elements), deadline: keys[key]?.deadline)
    }

    private func number(_ text: Bytes) -> Int64 { text.withView { $0.canonicalInteger } ?? 0 }

    private mutating func store(_ key: Bytes, _ value: Bytes) {
        keys[key] = KeyView(value: .string(value), deadline: keys[key]?.deadline)
    }

    private mutating func execute(_ a: [Bytes]) throws -> ReplyValue {
        let name = String(decoding: a[0], as: UTF8.self)
        switch name {
        case "GET": return try string(a[1]).map { .bulk($0) } ?? .null
        case "STRLEN": return .integer(Int64(try string(a[1])?.count ?? 0))
        case "EXISTS": return .integer(keys[a[1]] == nil ? 0 : 1)
        case "TYPE":
            guard let view = keys[a[1]] else { return .simple(Array("none".utf8)) }
            switch view.value {
            case .collection(let type, _): return .simple(Array(type.name.description.utf8))
            case .string, nil: return .simple(Array("string".utf8))
            }
        case "PTTL":
            guard let view = keys[a[1]] else { return .integer(-2) }
            return .integer(view.deadline.map { max($0 - now, 0) } ?? -1)
        case "SCARD": return .integer(Int64(try elements(a[1], .set).count))
        case "HLEN": return .integer(Int64(try pairs(a[1]).count))
        case "HGET": return try pairs(a[1]).first { $0.name == a[2] }.map { .bulk($0.value) } ?? .null
        case "LLEN": return .integer(Int64(try elements(a[1], .list).count))
        case "ZCARD": return .integer(Int64(try pairs(a[1], .sortedSet).count))
        case "ZSCORE": return try pairs(a[1], .sortedSet).first { $0.name == a[2] }.map { .bulk($0.value) } ?? .null
        case "LRANGE", "ZRANGE":
            return .array(try elements(a[1], name == "LRANGE" ? .list : .sortedSet).map { .bulk($0) })
        case "SET", "SETNX", "GETSET", "GETDEL", "MSET", "INCR", "DECR", "INCRBY", "INCRBYFLOAT", "APPEND", "SETRANGE",
            "SETBIT", "BITFIELD", "PFADD":
            return try writeString(name, a)
        default: return try writeKey(name, a)
        }
    }

    private mutating func writeString(_ name: String, _ a: [Bytes]) throws -> ReplyValue {
        switch name {
        case "SET": return set(a)
        case "SETNX":
            if keys[a[1]] != nil { return .integer(0) }
            store(a[1], a[2])
            return .integer(1)
        case "GETSET":
            let old = try string(a[1])
            keys[a[1]] = KeyView(value: .string(a[2]))
            return old.map { .bulk($0) } ?? .null
        case "GETDEL":
            let old = try string(a[1])
            keys[a[1]] = nil
            return old.map { .bulk($0) } ?? .null
        case "MSET":
            for index in stride(from: 1, to: a.count, by: 2) { keys[a[index]] = KeyView(value: .string(a[index + 1])) }
            return .ok
        case "INCR": return try increment(a[1], by: 1)
        case "DECR": return try increment(a[1], by: -1)
        case "INCRBY": return try increment(a[1], by: number(a[2]))
        case "INCRBYFLOAT":
            let old = try string(a[1]) ?? [48]
            guard let present = old.withView({ LongDouble(text: $0) }),
                let amount = a[2].withView({ LongDouble(text: $0) })
            else { throw Failure(text: "ERR value is not a valid float") }
            guard let text = (present + amount).humanText else {
                throw Failure(text: "ERR increment would produce NaN or Infinity")
            }
            store(a[1], text)
            return .bulk(text)
        case "SETBIT":
            return try writeBits(a[1], [(at: Int(number(a[2])), count: 1, value: number(a[3]))])[0]
        case "PFADD":
            let present = try string(a[1])
            if let present, present.withView({ HyperLogLog.form(of: $0) }) == nil {
                throw Failure(text: "WRONGTYPE Key is not a valid HyperLogLog string value.")
            }
            if let present, !present.withView({ HyperLogLog.forEachRun($0) { _, _, _ in } }) {
                throw Failure(text: "INVALIDOBJ Corrupted HLL object detected")
            }
            let (index, held) = a[2].withView { HyperLogLog.register(of: $0) }
            var value = present ?? []
            PatchOperation.raise([UInt8(index >> 8), UInt8(index & 0xFF), held]).apply(to: &value)
            if value == present { return .integer(0) }
            store(a[1], value)
            return .integer(1)
        case "BITFIELD":
            // The arguments of BITFIELD are the key, and then any number of "SET u8 offset value".
            let fields = stride(from: 2, to: a.count, by: 4).map {
                (at: Int(number(a[$0 + 2])), count: 8, value: number(a[$0 + 3]))
            }
            return .array(try writeBits(a[1], fields))
        default: return try patch(name, a)
        }
    }

    /// Writes the bit fields, and returns their former values.
    private mutating func writeBits(
        _ key: Bytes, _ fields: [(at: Int, count: Int, value: Int64)]
    ) throws -> [ReplyValue] {
        for field in fields where field.at + field.count > Limits.valueBytesMax * 8 { throw Failure.bitOffset }
        var value = try string(key) ?? []
        let replies = fields.map { field in
            while value.count * 8 < field.at + field.count { value.append(0) }
            var old: Int64 = 0
            for bit in 0..<field.count {
                let mask = UInt8(0x80) >> UInt8((field.at + bit) % 8)
                let index = (field.at + bit) / 8
                old = old << 1 | (value[index] & mask != 0 ? 1 : 0)
                let isSet = field.value >> Int64(field.count - 1 - bit) & 1 == 1
                value[index] = isSet ? value[index] | mask : value[index] & ~mask
            }
            return ReplyValue.integer(old)
        }
        store(key, value)
        return replies
    }

    /// SET key value [PX milliseconds | PXAT milliseconds | KEEPTTL] [NX | XX]
    private mutating func set(_ a: [Bytes]) -> ReplyValue {
        let options = a.dropFirst(3).map { String(decoding: $0, as: UTF8.self) }
        if options.contains("NX"), keys[a[1]] != nil { return .null }
        if options.contains("XX"), keys[a[1]] == nil { return .null }
        var deadline: Int64?
        if options.contains("KEEPTTL") { deadline = keys[a[1]]?.deadline }
        if let at = options.firstIndex(of: "PX") { deadline = now + (Int64(options[at + 1]) ?? 0) }
        if let at = options.firstIndex(of: "PXAT") { deadline = Int64(options[at + 1]) }
        keys[a[1]] = (deadline ?? .max) <= now ? nil : KeyView(value: .string(a[2]), deadline: deadline)
        return .ok
    }

    private mutating func increment(_ key: Bytes, by amount: Int64) throws -> ReplyValue {
        guard let old = (try string(key) ?? [48]).withView({ $0.canonicalInteger }) else { throw Failure.notInteger }
        let (sum, overflow) = old.addingReportingOverflow(amount)
        if overflow { throw Failure(text: "ERR increment or decrement would overflow") }
        store(key, Array("\(sum)".utf8))
        return .integer(sum)
    }

    private mutating func patch(_ name: String, _ a: [Bytes]) throws -> ReplyValue {
        var value = try string(a[1]) ?? []
        switch name {
        case "APPEND":
            value += a[2]
        default:
            let offset = Int(number(a[2]))
            if a[3].isEmpty { return .integer(Int64(value.count)) }
            while value.count < offset + a[3].count { value.append(0) }
            value.replaceSubrange(offset..<offset + a[3].count, with: a[3])
        }
        if value.count > Limits.valueBytesMax { throw Failure.tooLong }
        store(a[1], value)
        return .integer(Int64(value.count))
    }

    private mutating func writeKey(_ name: String, _ a: [Bytes]) throws -> ReplyValue {
        switch name {
        case "DEL": return .integer(keys.removeValue(forKey: a[1]) == nil ? 0 : 1)
        case "PEXPIRE", "PEXPIREAT":
            guard keys[a[1]] != nil else { return .integer(0) }
            let deadline = number(a[2]) + (name == "PEXPIRE" ? now : 0)
            if deadline <= now { keys[a[1]] = nil } else { keys[a[1]]?.deadline = deadline }
            return .integer(1)
        case "PERSIST":
            guard keys[a[1]]?.deadline != nil else { return .integer(0) }
            keys[a[1]]?.deadline = nil
            return .integer(1)
        case "RENAME":
            guard let view = keys[a[1]] else { throw Failure(text: "ERR no such key") }
            keys[a[1]] = nil
            keys[a[2]] = view
            return .ok
        case "COPY":
            guard let view = keys[a[1]] else { return .integer(0) }
            guard a.count > 3 || keys[a[2]] == nil else { return .integer(0) }
            keys[a[2]] = view
            return .integer(1)
        case "FLUSHDB":
            keys.removeAll()
            return .ok
        case "SADD":
            var found = try elements(a[1], .set)
            if found.contains(a[2]) { return .integer(0) }
            found.append(a[2])
            found.sort { $0.lexicographicallyPrecedes($1) }
            store(a[1], elements: found, .set)
            return .integer(1)
        case "SREM":
            var found = try elements(a[1], .set)
            guard let index = found.firstIndex(of: a[2]) else { return .integer(0) }
            found.remove(at: index)
            store(a[1], elements: found, .set)
            return .integer(1)
        case "HSET":
            var found = try pairs(a[1])
            let isNew = !found.contains { $0.name == a[2] }
            found.removeAll { $0.name == a[2] }
            found.append((a[2], a[3]))
            store(a[1], found)
            return .integer(isNew ? 1 : 0)
        case "HDEL":
            var found = try pairs(a[1])
            let wasThere = found.contains { $0.name == a[2] }
            found.removeAll { $0.name == a[2] }
            if wasThere { store(a[1], found) }
            return .integer(wasThere ? 1 : 0)
        case "HPEXPIRE": return .array([.integer(try expireField(a[1], a[5], number(a[2])))])
        case "HINCRBY":
            var found = try pairs(a[1])
            let present = found.first { $0.name == a[2] }?.value ?? [48]
            guard let value = present.withView({ $0.canonicalInteger }) else {
                throw Failure(text: "ERR hash value is not an integer")
            }
            found.removeAll { $0.name == a[2] }
            found.append((a[2], Array("\(value + number(a[3]))".utf8)))
            store(a[1], found)
            return .integer(value + number(a[3]))
        default: return try writeOrdered(name, a)
        }
    }
}

extension RedisModel {
    /// Returns the reply of HPEXPIRE for one field. The model keeps no deadlines of fields, because each command starts
    /// from what the node shows by then.
    private mutating func expireField(_ key: Bytes, _ field: Bytes, _ milliseconds: Int64) throws -> Int64 {
        var found = try pairs(key)
        guard let index = found.firstIndex(where: { $0.name == field }) else { return -2 }
        if milliseconds > 0 { return 1 }
        found.remove(at: index)
        store(key, found)
        return 2
    }

    private mutating func writeOrdered(_ name: String, _ a: [Bytes]) throws -> ReplyValue {
        switch name {
        case "ZADD" where a.count == 5:
            let present = try pairs(a[1], .sortedSet).first { $0.name == a[4] }?.value.withView { Double(text: $0) }
            let given = a[3].withView { Double(text: $0) } ?? 0
            if let present, a[2] == Array("GT".utf8) ? given <= present : given >= present { return .integer(0) }
            return try writeOrdered(name, [a[0], a[1], a[3], a[4]])
        case "ZADD", "ZINCRBY":
            var found = try pairs(a[1], .sortedSet)
            let present = found.first { $0.name == a[3] }?.value.withView { Double(text: $0) }
            let given = a[2].withView { Double(text: $0) } ?? 0
            var text = ByteBuffer()
            text.append(double: name == "ZADD" ? given : (present ?? 0) + given)
            found.removeAll { $0.name == a[3] }
            found.append((a[3], text.array))
            store(a[1], found, .sortedSet)
            return name == "ZADD" ? .integer(present == nil ? 1 : 0) : .bulk(text.array)
        case "ZREM":
            var found = try pairs(a[1], .sortedSet)
            guard let index = found.firstIndex(where: { $0.name == a[2] }) else { return .integer(0) }
            found.remove(at: index)
            store(a[1], found, .sortedSet)
            return .integer(1)
        default: return try writeList(name, a)
        }
    }

    private mutating func writeList(_ name: String, _ a: [Bytes]) throws -> ReplyValue {
        var found = try elements(a[1], .list)
        var reply: ReplyValue?
        switch name {
        case "LPUSH": found.insert(a[2], at: 0)
        case "RPUSH": found.append(a[2])
        case "LPOP", "RPOP":
            if found.isEmpty { return .null }
            reply = .bulk(found.remove(at: name == "LPOP" ? 0 : found.count - 1))
        case "LSET":
            guard !found.isEmpty else { throw Failure(text: "ERR no such key") }
            guard let index = Int(String(decoding: a[2], as: UTF8.self)), index < found.count else {
                throw Failure(text: "ERR index out of range")
            }
            found[index] = a[3]
            reply = .ok
        case "LINSERT":
            if found.isEmpty { return .integer(0) }
            guard let pivot = found.firstIndex(of: a[3]) else { return .integer(-1) }
            found.insert(a[4], at: a[2] == Array("BEFORE".utf8) ? pivot : pivot + 1)
        case "LREM":
            guard let index = found.firstIndex(of: a[3]) else { return .integer(0) }
            found.remove(at: index)
            reply = .integer(1)
        default: preconditionFailure("the model knows no \(name)")
        }
        store(a[1], elements: found, .list)
        return reply ?? .integer(Int64(found.count))
    }
}

extension ReplyValue {
    static var ok: ReplyValue { .simple(Array("OK".utf8)) }
}
