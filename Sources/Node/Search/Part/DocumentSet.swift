/// A set of the document numbers of one part, as a bitmap.
struct DocumentSet {
    private var words: [UInt64] = []

    init() {}

    /// Has room for the numbers below `capacity`.
    init(capacity: Int) { words = Array(repeating: 0, count: (capacity + 63) / 64) }

    var isEmpty: Bool { words.allSatisfy { $0 == 0 } }
    var count: Int { words.reduce(0) { $0 + $1.nonzeroBitCount } }
    var footprintBytes: Int { words.footprintBytes }

    var numbers: [Int] {
        var numbers: [Int] = []
        numbers.reserveCapacity(count)
        forEach { numbers.append($0) }
        return numbers
    }

    @inline(__always)
    func contains(_ number: Int) -> Bool { number >> 6 < words.count && words[number >> 6] >> (number & 63) & 1 == 1 }

    @inline(__always)
    mutating func insert(_ number: Int) {
        if number >> 6 >= words.count { grow(toWords: number >> 6 + 1) }
        words[number >> 6] |= 1 << (number & 63)
    }

    /// If the set has no storage yet, allocates it for the numbers below `capacity`, so that later inserts need not.
    @inline(__always)
    mutating func makeRoom(capacity: Int) {
        if words.isEmpty { grow(toWords: (capacity + 63) / 64) }
    }

    private mutating func grow(toWords count: Int) {
        if words.isEmpty {
            words = Array(repeating: 0, count: count)
            return
        }
        words += repeatElement(0, count: count - words.count)
    }

    mutating func remove(_ number: Int) {
        if contains(number) { words[number >> 6] ^= 1 << (number & 63) }
    }

    mutating func formUnion(_ other: DocumentSet) {
        if words.isEmpty {
            self = other
            return
        }
        if words.count < other.words.count { grow(toWords: other.words.count) }
        for index in other.words.indices { words[index] |= other.words[index] }
    }

    mutating func formIntersection(_ other: DocumentSet) {
        for index in words.indices { words[index] &= index < other.words.count ? other.words[index] : 0 }
    }

    func subtracting(_ other: DocumentSet) -> DocumentSet {
        var result = self
        for index in 0..<min(words.count, other.words.count) { result.words[index] &= ~other.words[index] }
        return result
    }

    @inline(always)
    func filter(_ isKept: (Int) -> Bool) -> DocumentSet {
        var result = DocumentSet(capacity: words.count * 64)
        forEach { if isKept($0) { result.insert($0) } }
        return result
    }

    /// In ascending order.
    @inline(always)
    func forEach<Failure: Error>(_ body: (Int) throws(Failure) -> Void) throws(Failure) {
        for index in words.indices {
            var word = words[index]
            while word != 0 {
                try body(index << 6 | word.trailingZeroBitCount)
                word &= word - 1
            }
        }
    }
}

/// Maps the numbers of the documents that a copy of a part keeps to their new numbers, in the same order.
struct Renumbering {
    let kept: [Int]
    private var numbers: [Int?]

    init(keeping documents: DocumentSet, of count: Int) {
        kept = documents.numbers
        numbers = Array(repeating: nil, count: count)
        for (number, former) in kept.enumerated() { numbers[former] = number }
    }

    var formerCount: Int { numbers.count }

    subscript(former: Int) -> Int? { numbers[former] }

    func apply(to documents: DocumentSet) -> DocumentSet {
        var result = DocumentSet()
        documents.forEach { if let number = numbers[$0] { result.insert(number) } }
        return result
    }
}

extension Array {
    /// The memory of the array's buffer, without the memory that the elements refer to.
    var footprintBytes: Int { capacity * MemoryLayout<Element>.stride }

    /// Grows by a quarter, where `append` would double. The arrays of an index are large and live long.
    @inline(__always)
    mutating func makeRoom(for added: Int) {
        if count + added > capacity { reserveCapacity(count + added + count / 4) }
    }
}
