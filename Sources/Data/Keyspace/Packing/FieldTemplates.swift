/// The lists of field names that the entries of a stream have, so that an entry's body holds only its values.
///
///     templates = (length(1) count of parts(1) name …) …      names and values keep the length prefix that they have in a cell
///
/// Only the first `countMax` different lists become templates. An entry that matches none is stored with its field
/// names.
import A2Base
import A2CIntrinsics

struct FieldTemplates {
    private var bytes = UnsafeMutableBufferPointer<UInt8>(start: nil, count: 0)

    private static var countMax: UInt32 { 16 }
    private static var templateBytesMax: Int { 255 }

    var footprintBytes: Int { bytes.count }

    mutating func removeAll() {
        bytes.deallocate()
        self = FieldTemplates()
    }

    /// The length of the part at `part` with its prefix of one or two bytes; nil if there is no such part before `end`.
    @inline(__always)
    private static func length(ofPart part: UnsafePointer<UInt8>, _ end: UnsafePointer<UInt8>) -> Int? {
        guard part < end, part[0] < 128 || end - part > 1 && part[1] < 128 else { return nil }
        let length = part[0] < 128 ? 1 &+ Int(part[0]) : 2 &+ (Int(part[0] & 127) | Int(part[1]) << 7)
        return length <= end - part ? length : nil
    }

    /// Writes the body of an entry into `scratch`, and notes its serial number and template in the head. Returns the value
    /// itself if no template fits.
    mutating func body(of value: ByteView, _ head: inout CellHead, _ scratch: UnsafeMutablePointer<UInt8>) -> ByteView {
        var reader = ByteReader(value)
        let serial = reader.varint()
        // Rebuilding the value must give the same bytes, so the number must be in its shortest form.
        guard reader.isValid, !reader.isAtEnd, reader.offset <= 8, reader.offset == 1 || value[reader.offset - 1] != 0,
            value[reader.offset] < 128, value[reader.offset] & 1 == 0
        else { return value }
        let partCount = Int(value[reader.offset])
        let end = value.start + value.count
        var part = value.start + reader.offset + 1
        var bodyBytes = 0
        let number: UInt32? = PackedCell.withScratch { names in
            names[0] = UInt8(partCount)
            var nameBytes = 1
            for index in 0..<partCount {
                guard let length = Self.length(ofPart: part, end) else { return nil }
                a2_memory_copy(index & 1 == 0 ? names + nameBytes : scratch + bodyBytes, part, length)
                if index & 1 == 0 { nameBytes += length } else { bodyBytes += length }
                part += length
            }
            return part == end ? self.number(of: ByteView(start: names, count: nameBytes)) : nil
        }
        guard let number else { return value }
        head.serial = serial
        head.shape |= number << 16
        return ByteView(start: scratch, count: bodyBytes)
    }

    /// The number of the template, from 1. A new template is added if there is room; otherwise the result is nil.
    private mutating func number(of template: ByteView) -> UInt32? {
        var offset = 0
        var number: UInt32 = 1
        while offset < bytes.count {
            if self.template(at: offset) == template { return number }
            offset += 1 + Int(bytes[offset])
            number += 1
        }
        guard number <= Self.countMax, template.count <= Self.templateBytesMax else { return nil }
        let longer = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: offset + 1 + template.count)
        _ = longer.initialize(fromContentsOf: bytes)
        longer[offset] = UInt8(template.count)
        for index in 0..<template.count { longer[offset + 1 + index] = template[index] }
        bytes.deallocate()
        bytes = longer
        return number
    }

    @inline(__always)
    private func template(at offset: Int) -> ByteView {
        bytes.baseAddress.map { ByteView(start: $0 + offset + 1, count: Int($0[offset])) } ?? .empty
    }

    /// Rebuilds in `scratch` the value of an entry that has a template.
    func value(of head: CellHead, body: ByteView, _ scratch: UnsafeMutablePointer<UInt8>) -> ByteView {
        var offset = 0
        for _ in 1..<head.shape >> 16 { offset += 1 + Int(bytes[offset]) }
        let template = template(at: offset)
        var out = scratch
        var serial = head.serial
        while serial >= 128 {
            out[0] = UInt8(truncatingIfNeeded: serial | 128)
            out += 1
            serial = serial >> 7
        }
        out[0] = UInt8(truncatingIfNeeded: serial)
        out[1] = template[0]
        out += 2
        func copyPart(_ part: inout UnsafePointer<UInt8>, of whole: ByteView) {
            let length = Self.length(ofPart: part, whole.start + whole.count) ?? 0
            a2_memory_copy(out, part, length)
            out += length
            part += length
        }
        var name = template.start + 1
        var value = body.start
        for _ in 0..<template[0] / 2 {
            copyPart(&name, of: template)
            copyPart(&value, of: body)
        }
        return ByteView(start: scratch, count: out - scratch)
    }
}
