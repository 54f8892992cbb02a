/// Every value that a type tag can have is either read back as it was written, or rejected.
import A2Base
import A2CRDT
import Testing

@Suite struct TypeTagTests {
    /// Two places under the key "k" in database 3: the element "e" in the long form, then the deadline in the short form.
    private func places(short: UInt8, wide: UInt8?) -> [UInt8] {
        let tag = wide.map { [$0] } ?? []
        return [3 | short << 5, 1, 107] + tag + [3, 101] + [31 | short << 5] + tag + [1]
    }

    private func read(_ bytes: [UInt8]) -> [DatabaseKey]? {
        bytes.withView { view in
            var reader = ByteReader(view)
            let keys = [DatabaseKey(reader.cellPlace()), DatabaseKey(reader.cellPlace())]
            return reader.isValid && reader.isAtEnd ? keys : nil
        }
    }

    @Test("A tag round-trips if a type has it, and is rejected otherwise")
    func everyTag() {
        for tag in 1...UInt8.max {
            let bytes = places(short: min(tag, 6), wide: tag < 6 ? nil : tag)
            let keys = read(bytes)
            #expect(keys?.map(\.type) == ValueType(rawValue: tag).map { [$0, $0] }, "tag \(tag)")
            guard let keys else { continue }
            #expect(
                keys.map(\.part) == [.element, .deadline] && keys.allSatisfy { $0.database == 3 && $0.key == [107] })
            var written = ByteBuffer()
            for key in keys { key.withPlace { written.append($0) } }
            #expect(written.array == bytes, "tag \(tag)")
            for count in bytes.indices { #expect(read(Array(bytes[..<count])) == nil, "tag \(tag), \(count) bytes") }
        }
    }

    @Test("A tag has only one encoding")
    func otherEncodings() {
        for tag in 0..<UInt8(6) { #expect(read(places(short: 6, wide: tag)) == nil, "tag \(tag)") }
        for wide in [nil, 6, 7] as [UInt8?] { #expect(read(places(short: 7, wide: wide)) == nil) }
    }

    @Test("No two types share a name or a DUMP tag")
    func rowsDiffer() {
        let rows = ValueType.allCases.map(\.rules)
        #expect(Set(rows.map(\.name.description)).count == rows.count)
        #expect(Set(rows.map(\.dumpTag)).count == rows.count)
    }
}
