/// Prints a `PackedValue` as JSON text, byte for byte as Redis does.
import A2Base

/// The options INDENT, NEWLINE and SPACE of JSON.GET.
public struct PrintStyle {
    public var indent = ByteView.empty
    public var newline = ByteView.empty
    public var space = ByteView.empty

    public init() {}
}

extension PackedValue {
    /// The value as JSON text; nil if it exceeds `bytesMax`, in which case printing stops soon after the limit.
    public func text(_ style: PrintStyle, bytesMax: Int) -> ByteBuffer? {
        var printer = DocumentPrinter(style: style, bytesMax: bytesMax, text: ByteBuffer(capacity: bytes.count + 64))
        printer.print(self, depth: 0)
        if printer.isFull { return nil }
        return printer.text
    }

    /// The value as JSON text without white space. It needs no limit, because it is at most six times as long as the
    /// packed value.
    public var text: [UInt8] { text(PrintStyle(), bytesMax: .max)?.array ?? [] }
}

private struct DocumentPrinter: ~Copyable {
    let style: PrintStyle
    let bytesMax: Int
    var text: ByteBuffer

    /// Two levels more than a document may have, because a reply puts it into an array of matches, and that into an
    /// object of paths.
    private static var depthMax: Int { PackedValue.depthMax + 2 }

    var isFull: Bool { text.count > bytesMax }

    mutating func print(_ value: PackedValue, depth: Int) {
        switch value.kind {
        case .false: text.append("false")
        case .true: text.append("true")
        case .integer, .double: text.append(value.body)
        case .string: print(string: value.body)
        case .array where depth < Self.depthMax, .object where depth < Self.depthMax:
            print(container: value, depth: depth)
        case .null, .array, .object: text.append("null")
        }
    }

    private mutating func print(container: PackedValue, depth: Int) {
        let isObject = container.kind == .object
        text.append(UInt8(ascii: isObject ? "{" : "["))
        var isEmpty = true
        for child in container.children {
            if isFull { return }
            if !isEmpty { text.append(UInt8(ascii: ",")) }
            isEmpty = false
            beginLine(depth: depth + 1)
            if isObject {
                print(string: child.name)
                text.append(UInt8(ascii: ":"))
                if !style.space.isEmpty { text.append(style.space) }
            }
            print(child.value, depth: depth + 1)
        }
        if !isEmpty { beginLine(depth: depth) }
        text.append(UInt8(ascii: isObject ? "}" : "]"))
    }

    private mutating func beginLine(depth: Int) {
        if !style.newline.isEmpty, !isFull { text.append(style.newline) }
        if style.indent.isEmpty { return }
        for _ in 0..<depth where !isFull { text.append(style.indent) }
    }

    private mutating func print(string: ByteView) {
        text.append(UInt8(ascii: "\""))
        var printedUpTo = 0
        for index in 0..<string.count {
            let byte = string.start[index]
            guard byte < 0x20 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") else { continue }
            if isFull { return }
            text.append(string.slice(printedUpTo, index - printedUpTo))
            printEscape(of: byte)
            printedUpTo = index + 1
        }
        text.append(string.dropFirst(printedUpTo))
        text.append(UInt8(ascii: "\""))
    }

    private mutating func printEscape(of byte: UInt8) {
        text.append(UInt8(ascii: "\\"))
        switch byte {
        case 8: text.append("b")
        case 9: text.append("t")
        case 10: text.append("n")
        case 12: text.append("f")
        case 13: text.append("r")
        case 0x20...: text.append(byte)
        default:
            text.append(byte < 16 ? "u000" as StaticString : "u001")
            text.append(ByteView("0123456789abcdef")[Int(byte & 15)])
        }
    }
}
