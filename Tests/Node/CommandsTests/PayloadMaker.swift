/// Puts DUMP payloads together part by part, with a right checksum around any content.
import A2Base

@testable import A2Commands
@testable import A2RDB

struct PayloadMaker {
    private(set) var bytes: [UInt8]

    init(type: UInt8) { bytes = [type] }

    mutating func append(length: UInt64) { bytes += [0x81] + Self.littleEndian(length.byteSwapped) }

    mutating func append(word: UInt64) { bytes += Self.littleEndian(word) }

    mutating func append(raw: [UInt8]) { bytes += raw }

    /// Compressed where that pays.
    mutating func append(string: [UInt8]) {
        var output = ByteBuffer()
        string.withView { RDBString.append($0, to: &output) }
        bytes += output.array
    }

    /// A compressed run of zeroes, 88 times as long as its encoding.
    mutating func append(zeroes count: Int) {
        let copies = count / 264
        bytes.append(0xC3)
        append(length: UInt64(2 + 3 * copies))
        append(length: UInt64(1 + 264 * copies))
        bytes += [0, 0] + repeatElement([0xE0, 0xFF, 0], count: copies).joined()
    }

    mutating func append(listpack elements: [[UInt8]]) {
        var body: [UInt8] = []
        for element in elements {
            body += [0xF0] + Self.littleEndian(UInt32(element.count)) + element
            body += repeatElement(0, count: PackedReader.backwardBytes(5 + element.count))
        }
        append(string: Self.littleEndian(UInt32(body.count + 7)) + [0, 0] + body + [0xFF])
    }

    var sealed: [UInt8] {
        var payload = ByteBuffer()
        payload.append(bytes)
        DumpPayload.finish(&payload)
        return payload.array
    }

    static func littleEndian(_ word: some FixedWidthInteger) -> [UInt8] {
        withUnsafeBytes(of: word.littleEndian) { Array($0) }
    }
}
