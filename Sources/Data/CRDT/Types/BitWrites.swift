/// The net effect of SETBITs and SETRANGEs: which bits they write, and with which values. It takes memory only for the parts
/// of a value that they touch.
import A2Base

struct BitWrites {
    private static let pageBytes = 64

    /// Maps the number of a page, `pageBytes` bytes of the value, to the index in `pairs` at which the page begins.
    private var pages: [Int: Int] = [:]
    /// The written bits, in the encoding of `PatchOperation.overwriteBits`.
    private var pairs: [UInt8] = []

    mutating func add(_ operation: PatchOperation) {
        change(operation, addsPages: true) { pairs, place, mask, bits in
            pairs[place] |= mask
            pairs[place + 1] = pairs[place + 1] & ~mask | bits & mask
        }
    }

    /// Removes the bits that `operation` writes.
    mutating func remove(_ operation: PatchOperation) {
        change(operation, addsPages: false) { pairs, place, mask, _ in
            pairs[place] &= ~mask
            pairs[place + 1] &= ~mask
        }
    }

    private mutating func change(
        _ operation: PatchOperation, addsPages: Bool,
        _ body: (inout [UInt8], _ place: Int, _ mask: UInt8, _ bits: UInt8) -> Void
    ) {
        var page: (number: Int, start: Int?) = (-1, nil)
        operation.forEachWrittenByte { offset, mask, bits in
            let number = offset / Self.pageBytes
            if number != page.number { page = (number, pages[number] ?? (addsPages ? addPage(number) : nil)) }
            if let start = page.start { body(&pairs, start + offset % Self.pageBytes * 2, mask, bits) }
        }
    }

    private mutating func addPage(_ number: Int) -> Int {
        let start = pairs.count
        pages[number] = start
        pairs += repeatElement(0, count: 2 * Self.pageBytes)
        return start
    }

    /// The `overwriteBits` operations that write these bits, in offset order. Gaps smaller than a page are bridged,
    /// because another operation would take more space.
    var operations: [PatchOperation] {
        var operations: [PatchOperation] = []
        var first = 0
        var span = [UInt8]()
        func closeSpan() {
            // Copy `span`, so that the operation's array has no spare capacity.
            if !span.isEmpty { operations.append(.overwriteBits(offset: first, pairs: span.withView { $0.array })) }
            span.removeAll(keepingCapacity: true)
        }
        for (number, start) in pages.sorted(by: { $0.key < $1.key }) {
            for byte in 0..<Self.pageBytes where pairs[start + 2 * byte] != 0 {
                let offset = number * Self.pageBytes + byte
                if offset - first - span.count / 2 >= Self.pageBytes { closeSpan() }
                if span.isEmpty { first = offset }
                while span.count < 2 * (offset - first) { span.append(0) }
                span.append(pairs[start + 2 * byte])
                span.append(pairs[start + 2 * byte + 1])
            }
        }
        closeSpan()
        return operations
    }
}

extension PatchOperation {
    fileprivate func forEachWrittenByte(_ body: (_ offset: Int, _ mask: UInt8, _ bits: UInt8) -> Void) {
        switch self {
        case .overwrite(let offset, let bytes): for index in bytes.indices { body(offset + index, 0xFF, bytes[index]) }
        case .setBit(let offset, let bit): body(offset / 8, 0x80 >> UInt8(offset % 8), bit ? 0xFF : 0)
        case .overwriteBits(let offset, let pairs):
            for index in 0..<pairs.count / 2 { body(offset + index, pairs[2 * index], pairs[2 * index + 1]) }
        case .append, .raise, .replace: preconditionFailure("an operation without a fixed place")
        }
    }
}
