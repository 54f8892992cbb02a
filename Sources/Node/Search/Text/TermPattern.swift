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

    /// The bytes with which every match of a glob begins.
    var literalPrefix: [UInt8] {
        guard case .glob(let elements) = self else { return [] }
        var prefix: [UInt8] = []
        for element in elements {
            guard case .byte(let byte) = element else { break }
            prefix.append(byte)
        }
        return prefix
    }

    /// Whether a glob or a fuzzy pattern matches the term. Always false for `exact` and `inflections`, which are looked
    /// up instead of compared.
    func matches(_ term: ByteView) -> Bool {
        switch self {
        case .exact, .inflections: false
        case .glob(let elements): Self.matches(elements, term)
        case .fuzzy(let characters, let distance):
            // A character has one to four bytes.
            term.count + distance >= characters.count && term.count <= 4 * (characters.count + distance)
                && Self.isWithin(distance, characters, term)
        }
    }

    /// Glob matching without recursion: after a mismatch, only the latest star has to take more text.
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

    private static func characters(of text: ByteView) -> [UInt32] {
        var characters: [UInt32] = []
        var offset = 0
        while offset < text.count { characters.append(character(in: text, at: &offset)) }
        return characters
    }

    /// The UTF-8 bytes of the character at `offset`, packed into one number, which is enough to compare characters.
    /// Advances `offset` past the character.
    private static func character(in text: ByteView, at offset: inout Int) -> UInt32 {
        var character: UInt32 = 0
        repeat {
            character = character << 8 | UInt32(text[offset])
            offset += 1
        } while offset < text.count && text[offset] & 0xC0 == 0x80
        return character
    }

    /// Levenshtein's distance, row by row. It allocates nothing, because it runs for most words of an index.
    private static func isWithin(_ distance: Int, _ word: [UInt32], _ term: ByteView) -> Bool {
        withUnsafeTemporaryAllocation(of: Int.self, capacity: word.count + 1) { row in
            for column in 0...word.count { row[column] = column }
            var offset = 0
            while offset < term.count {
                let character = character(in: term, at: &offset)
                var diagonal = row[0]
                row[0] += 1
                var lowest = row[0]
                for column in word.indices {
                    let replaced = diagonal + (character == word[column] ? 0 : 1)
                    diagonal = row[column + 1]
                    row[column + 1] = min(replaced, min(diagonal, row[column]) + 1)
                    lowest = min(lowest, row[column + 1])
                }
                if lowest > distance { return false }
            }
            return row[word.count] <= distance
        }
    }
}
