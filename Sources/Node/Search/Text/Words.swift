/// Divides text into words, and reduces them to the forms that an index compares.
import A2Base
import A2CText

extension UInt8 {
    var isDigit: Bool { self &- 48 < 10 }
    /// Every character beyond ASCII counts as a letter.
    var isWordByte: Bool { isDigit || (self | 32) &- 97 < 26 || self == UInt8(ascii: "_") || self >= 128 }
    var isSpace: Bool { self == 32 || self &- 9 < 5 }
}

extension [UInt8] {
    var lowercased: [UInt8] {
        var copy = self
        copy.lowercase()
        return copy
    }

    mutating func lowercase() {
        guard allSatisfy({ $0 < 128 }) else {
            self = changingCase(toUpper: false)
            return
        }
        for index in indices where self[index] &- 65 < 26 { self[index] |= 32 }
    }

    func changingCase(toUpper: Bool) -> [UInt8] {
        if toUpper, allSatisfy({ $0 < 128 }) { return map { $0 &- 97 < 26 ? $0 &- 32 : $0 } }
        var result: [UInt8] = []
        var character = [UInt8](repeating: 0, count: 4)
        withView { text in
            var offset = 0
            while offset < text.count {
                var length = 0
                offset += a2_change_case(text.start + offset, text.count - offset, toUpper ? 1 : 0, &character, &length)
                result += character[..<length]
            }
        }
        return result
    }

    /// Visits the words in lower case. A backslash makes the next character part of a word.
    func forEachWord(_ body: ([UInt8]) -> Void) {
        var word: [UInt8] = []
        var index = 0
        while index <= count {
            if index + 1 < count, self[index] == UInt8(ascii: "\\") {
                index += 1
                word.append(self[index])
            } else if index < count, self[index].isWordByte {
                word.append(self[index])
            } else if !word.isEmpty {
                word.lowercase()
                body(word)
                word.removeAll(keepingCapacity: true)
            }
            index += 1
        }
    }
}

/// Words that are too common to be indexed.
struct StopWords: Sendable {
    private let words: Set<[UInt8]>
    private let bytesMax: Int

    /// Clients rely on the list being that of Redis.
    static let standard = StopWords(
        """
        a an and are as at be but by for if in into is it no not of on or such that the their then there these they \
        this to was will with
        """.utf8.split(separator: 32).map(Array.init))

    init(_ words: [[UInt8]]) {
        self.words = Set(words)
        bytesMax = words.map(\.count).max() ?? -1
    }

    func contains(_ word: [UInt8]) -> Bool { word.count <= bytesMax && words.contains(word) }
}

/// Reduces words to their stems. An instance must be used by only one thread.
public final class Stemmer {
    private let language: String
    /// Created for the first word, because many indexes have no text.
    private lazy var library: OpaquePointer? = {
        isCreated = true
        return a2_stemmer_create(language)
    }()
    private var isCreated = false

    public static let defaultLanguage = "english"
    /// The lengths of the words that are stemmed. Redis leaves shorter words as they are, and no language has longer
    /// ones.
    private static let wordBytes = 4...256

    public init(language: String) { self.language = language }

    deinit {
        if isCreated, let library { a2_stemmer_destroy(library) }
    }

    static func language(named name: [UInt8]) throws(SearchError) -> String {
        let language = name.lowercased.shown
        if language == "chinese" { throw .declined("the segmentation of Chinese") }
        guard name.allSatisfy(\.isWordByte), Stemmer(language: language).library != nil else {
            throw SearchError("Invalid language")
        }
        return language
    }

    func stem(of word: [UInt8]) -> [UInt8] {
        guard Self.wordBytes ~= word.count, let library else { return word }
        var count: Int32 = 0
        guard let stem = a2_stem(library, word, Int32(word.count), &count) else { return word }
        return ByteView(start: stem, count: Int(count)).array
    }
}
