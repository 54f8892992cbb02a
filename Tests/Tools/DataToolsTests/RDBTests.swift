/// Dumps: what is written is read, everything else is stepped over, damage is reported, and lengths that lie cost
/// nothing.
import A2Base
import A2CRDT
import A2Commands
import A2NodeState
import A2RDB
import A2TestSupport
import Foundation
import Testing

@testable import A2DataTools

private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

/// A dump without a checksum, of `body`.
private func dump(_ body: [UInt8], magic: String = "REDIS0011") -> [UInt8] {
    bytes(magic) + body + [0xFF] + [UInt8](repeating: 0, count: 8)
}

private func read(_ dump: [UInt8]) throws(RDBFailure) -> [String] {
    let reader = try RDBReader(dump.withView { RDBInput($0, name: "dump") })
    var found: [String] = []
    while let item = try reader.next() {
        let name = "\(reader.database) \(reader.name.string)"
        switch item {
        case .string: found.append("\(name)=\(reader.value.string) \(reader.deadline ?? -1)")
        case .collection(let type, _):
            var parts: [String] = []
            NameList.forEach(in: reader.value) { parts.append($0.string) }
            found.append("\(name) \(type.name) \(parts.joined(separator: ","))")
        case .empty(let type): found.append("\(name) empty \(type.name)")
        case .unsupported(let type): found.append("\(name) \(type)")
        }
    }
    return found
}

private func string(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + bytes(text) }

private func blob(_ bytes: [UInt8]) -> [UInt8] { [UInt8(bytes.count)] + bytes }

private let otherTypes: [(type: UInt8, value: [UInt8], name: String, magic: String)] = {
    let one = string("a")
    let redis = "REDIS0011"
    let time = [UInt8](repeating: 1, count: 8)
    let future: [UInt8] = [0, 0, 0, 0, 0, 4, 0, 0]
    let ziplist = blob([16, 0, 0, 0, 13, 0, 0, 0, 2, 0, 0, 1, 0x61, 3, 0xF6, 0xFF])
    let listpack = blob([12, 0, 0, 0, 2, 0, 0x81, 0x61, 2, 5, 1, 0xFF])
    return [
        (1, [2] + one + one, "list a,a", redis), (2, [1] + one, "set a", redis),
        (4, [1] + one + one, "hash a,a", redis),
        (3, [3] + one + [3] + bytes("1.5") + one + [254] + one + [255], "zset a,1.5,a,inf,a,-inf", redis),
        (5, [1] + one + [0, 0, 0, 0, 0, 0, 0xF8, 0x3F], "zset a,1.5", redis),
        (10, ziplist, "list a,5", redis), (12, ziplist, "zset a,5", redis),
        // Each of these encodes a field "a" with the value 5, or the members -2 and 300.
        (9, blob([1, 1, 0x61, 1, 0, 0x35, 0xFF]), "hash a,5", redis),
        (13, ziplist, "hash a,5", redis), (16, listpack, "hash a,5", redis),
        (11, blob([2, 0, 0, 0, 2, 0, 0, 0, 0xFE, 0xFF, 0x2C, 1]), "set -2,300", redis),
        (20, blob([13, 0, 0, 0, 2, 0, 0xDF, 0xFE, 2, 0xC1, 0x2C, 2, 0xFF]), "set -2,300", redis),
        (2, [0], "empty set", redis),
        (14, [2] + ziplist + ziplist, "list a,5,a,5", redis), (17, listpack, "zset a,5", redis),
        (18, [2, 2] + listpack + [1] + one, "list a,5,a", redis),
        (7, [0x81] + time + [1, 5, 2, 6, 3, 0, 0, 0, 0, 4] + time + [5] + one + [0], "module value", redis),
        // With deadlines of fields.
        (24, future + [1, 5] + one + one, "hash a,a,\(1 << 42 + 4)", "REDIS0012"),
        (25, future + blob([14, 0, 0, 0, 3, 0, 0x81, 0x61, 2, 5, 1, 0, 1, 0xFF]), "hash a,5,0", "REDIS0012"),
        (22, [1] + one + one + future, "hash a,a,\(1 << 42)", "VALKEY080"),
    ]
}()

@Suite struct RDBTests {
    @Test("Every encoding of a string, with deadlines, databases and the records between keys")
    func strings() throws {
        var body: [UInt8] = [0xFA] + string("redis-ver") + string("7.2.0")
        body += [0xFE, 0x00, 0xFB, 0x40, 0x80, 0x01]
        body += [0x00] + string("raw") + string("value")
        body += [0xFD, 0x10, 0x00, 0x00, 0x00, 0x00] + string("seconds") + string("v")
        body += [0xFC, 1, 2, 0, 0, 0, 0, 0, 0, 0x00] + string("millis") + [0xC0, 0xF4]
        body += [0xF8, 0x05, 0x00] + string("idle") + [0xC1, 0x10, 0x27]
        body += [0xF9, 0x05, 0x00] + string("freq") + [0xC2, 0, 0, 0, 0x80]
        body += [0xFE, 0x0F, 0x00] + string("long") + [0x80, 0, 0, 0, 2] + bytes("ab")
        body += [0x00] + string("longer") + [0x81, 0, 0, 0, 0, 0, 0, 0, 2] + bytes("cd")
        // One literal, then a copy of eight from a distance of one.
        body += [0x00] + string("lzf") + [0xC3, 0x05, 0x0A, 0x00, 0x61, 0xE0, 0x00, 0x00]
        #expect(
            try read(dump(body)) == [
                "0 raw=value -1", "0 seconds=v 16000", "0 millis=-12 513", "0 idle=10000 -1", "0 freq=-2147483648 -1",
                "15 long=ab -1", "15 longer=cd -1", "15 lzf=aaaaaaaaaa -1",
            ])
    }

    @Test(
        "Collections are read in all their forms, and every other type is stepped over to its end",
        arguments: otherTypes)
    func others(type: UInt8, value: [UInt8], name: String, magic: String) throws {
        let body = [type] + string("k") + value + [0x00] + string("behind") + string("v")
        #expect(try read(dump(body, magic: magic)) == ["0 k \(name)", "0 behind=v -1"])
    }

    @Test("A file that is no dump, or has an unknown type, is refused with a reason")
    func refusals() {
        func refusal(_ bytes: [UInt8]) -> String {
            do throws(RDBFailure) { return "\(try read(bytes))" } catch { return error.description }
        }
        #expect(refusal(bytes("hello, world")) == "dump is not an RDB file of Redis or Valkey")
        #expect(refusal(dump([], magic: "REDIS0099")) == "[]")
        #expect(refusal(dump([28] + string("k"), magic: "REDIS0014")).contains("the key \"k\" is an array"))
        #expect(refusal(dump([8] + string("k"))).contains("a value of type 8, which this build does not know"))
        #expect(refusal(dump([0] + string("k") + [0xC4])).contains("encoding or compression 4"))
        // A length of gigabytes in a truncated dump must not cause an allocation.
        #expect(refusal(dump([0] + string("k") + [0x81, 0, 0, 0, 0, 0x1F, 0, 0, 0])).contains("is truncated"))
        #expect(refusal(dump([0] + string("k") + [0x80, 0xFF, 0xFF, 0xFF, 0xFF])).contains("but the limit is"))
        #expect(refusal(dump([0] + string("k") + [0xC3, 1, 0x80, 0x1F, 0, 0, 0, 0])).contains("does not expand"))
    }

    @Test("A dump that was written reads the same, and no damage to it goes unnoticed", arguments: 9...11)
    func writing(version: Int) throws {
        let directory = try TemporaryDirectory()
        let path = directory.file("dump.rdb")
        let writer = try RDBWriter(
            ByteTarget(path: path, keepsChecksum: true), version: version, nowMilliseconds: 1_800_000_000_000)
        func write(_ name: String, value: String, database: Int, deadline: Int64?) throws {
            try bytes(name).withView { name in
                try bytes(value).withView { try writer.string(name, $0, database: database, deadline: deadline) }
            }
        }
        try write("a", value: "12", database: 0, deadline: nil)
        try write("b", value: String(repeating: "xyz", count: 300), database: 3, deadline: 1_900_000_000_000)
        try write("", value: "", database: 3, deadline: nil)
        try writer.finish()
        let good = [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
        let expected = ["0 a=12 -1", "3 b=\(String(repeating: "xyz", count: 300)) 1900000000000", "3 = -1"]
        #expect(try read(good) == expected)
        for index in good.indices {
            var damaged = good
            damaged[index] ^= 1
            #expect(throws: RDBFailure.self, "byte \(index)") { _ = try read(damaged) }
        }
    }

    @Test("Whatever the bytes, reading ends")
    func fuzz() throws {
        var seeds = otherTypes.map { [$0.type] + string("k") + $0.value }
        seeds.append(
            [0xFC, 1, 2, 0, 0, 0, 0, 0, 0, 0x00] + string("lzf") + [0xC3, 0x05, 0x0A, 0x00, 0x61, 0xE0, 0, 0])
        let rounds = Search.runs ?? 3000
        let seed = Search.fuzzerSeed(default: 42)
        var random = SeededRandom(seed: seed)
        var refused = 0
        for round in 0..<rounds {
            var body = seeds[random.below(seeds.count)] + seeds[random.below(seeds.count)]
            for _ in 0..<1 + random.below(4) {
                switch random.below(3) {
                case 0: body[random.below(body.count)] = UInt8(random.below(256))
                case 1: body.insert(UInt8(random.below(256)), at: random.below(body.count))
                default: if body.count > 1 { body.remove(at: random.below(body.count)) }
                }
            }
            do throws(RDBFailure) { _ = try read(dump(body)) } catch {
                refused += 1
                #expect(error.kind != .unreadable, "seed \(seed), round \(round): \(error)")
            }
        }
        #expect(refused > rounds / 4)
    }
}
