/// The words or tags that one part of a query stands for.
import A2Base

enum TermPattern {
    case exact([UInt8])
    /// The other words that have this stem.
    case inflections(stem: [UInt8])
    case glob([GlobElement])
    /// Within this many insertions, deletions and replacements of characters.
    case fuzzy([UInt32], distance: Int)

    enum GlobElement: Equatable {
        case byte(UInt8)
        case anyCharacter, anyText
    }

    /// Bounds the time to compare a pattern with one term.
    static var bytesMax: Int { 1024 }

    init(_ text: [UInt8], allowsPrefix: Bool, allowsSuffix: Bool) {
        self = .glob((allowsPrefix ? [.anyText] : []) + text.map(GlobElement.byte) + (allowsSuffix ? [.anyText] : []))
    }

    /// With `*`, `?` and backslashes.
    init(wildcard text: [UInt8]) {
        var elements: [GlobElement] = []
        var rest = text[...]
        while let byte = rest.popFirst() {
            switch Unicode.Scalar(byte) {
            case "*": elements.append(.anyText)
            case "?": elements.append(.anyCharacter)
            case "\\": elements.append(.byte(rest.popFirst() ?? byte))
            default: elements.append(.byte(byte))
            }
        }
        self = .glob(elements)
    }

    init(fuzzy word: [UInt8], distance: Int) {
        self = .fuzzy(word.withView(Self.characters), distance: distance)
    }

    /// For the patterns that need a scan of all terms.
    func matches(_ term: ByteView) -> Bool {
        switch self {
        case .exact, .inflections: false
        case .glob(let elements): Self.matches(elements, term)
        case .fuzzy(let characters, let distance):
            // A character has one to four bytes.
            term.count + distance >= characters.count && term.count <= 4 * (characters.count + distance)
                && Self.isWithin(distance, characters, Self.characters(of: term))
        }
    }

    /// After a mismatch only the latest star has to take more text.
    private static func matches(_ elements: [GlobElement], _ term: ByteView) -> Bool {
        var element = 0
        var offset = 0
        var star: (element: Int, offset: Int)?
        while offset < term.count {
            switch element < elements.count ? elements[element] : nil {
            case .anyText:
                if element == elements.count - 1 { return true }
                star = (element, offset)
            case .anyCharacter:
                repeat { offset += 1 } while offset < term.count && term[offset] & 0xC0 == 0x80
            case .byte(let byte) where byte == term[offset]: offset += 1
            default:
                guard let latest = star else { return false }
                element = latest.element
                offset = latest.offset + 1
                star = (element, offset)
            }
            element += 1
        }
        return elements[element...].allSatisfy { $0 == .anyText }
    }

    /// The bytes of each character in one number, which is enough to compare characters.
    private static func characters(of text: ByteView) -> [UInt32] {
        var characters: [UInt32] = []
        for byte in text.raw {
            let first = byte & 0xC0 == 0x80 ? characters.popLast() ?? 0 : 0
            characters.append(first << 8 | UInt32(byte))
        }
        return characters
    }

    /// Levenshtein's distance, row by row.
    private static func isWithin(_ distance: Int, _ left: [UInt32], _ right: [UInt32]) -> Bool {
        guard abs(left.count - right.count) <= distance else { return false }
        var row = Array(0...right.count)
        for character in left {
            var diagonal = row[0]
            row[0] += 1
            var lowest = row[0]
            for column in right.indices {
                let replaced = diagonal + (character == right[column] ? 0 : 1)
                diagonal = row[column + 1]
                row[column + 1] = min(replaced, diagonal + 1, row[column] + 1)
                lowest = min(lowest, row[column + 1])
            }
            if lowest > distance { return false }
        }
        return row[right.count] <= distance
    }
}
