/// A string or an element without the encodings that applications commonly put around it.
import A2Base
import A2Gzip

struct DecodedValue {
    /// The names of the encodings that were removed, the outermost first.
    private(set) var encodings: [String] = []
    private(set) var bytes: [UInt8]
    private var isDocument = false

    /// `bytesMax` bounds the decompressed size.
    init(_ stored: [UInt8], bytesMax: Int) {
        bytes = stored
        if let (contents, isWhole) = Gzip.decompressed(bytes, bytesMax: bytesMax) {
            bytes = contents
            encodings.append(isWhole ? "gzip" : "gzip (its start)")
        }
        if IndentedJSON.isDocument(bytes) {
            encodings.append("JSON")
            isDocument = true
        } else if let document = MessagePackReader.document(bytes) {
            bytes = Array(document.text.utf8)
            encodings.append("MessagePack")
            isDocument = IndentedJSON.isDocument(bytes)
        }
    }

    /// The start of the decoded value on one line, for a cell of a table.
    var line: String {
        let start = Array(bytes.prefix(400))
        let text = isDocument ? ViewText.plain(String(decoding: start, as: UTF8.self)) : ViewText.key(start)
        return encodings.filter { $0 != "JSON" }.map { "(\($0)) " }.joined() + text
    }

    func lines(width: Int) -> [String] {
        let text = (isDocument ? IndentedJSON.text(bytes, ReplyStyle()) : nil) ?? ViewText.quoted(bytes)
        var lines = [""]
        var used = 0
        for scalar in text.unicodeScalars {
            if scalar == "\n" || used + ViewText.width(scalar) > width {
                lines.append("")
                used = 0
            }
            if scalar == "\n" { continue }
            lines[lines.count - 1].unicodeScalars.append(scalar)
            used += ViewText.width(scalar)
        }
        return lines
    }
}
