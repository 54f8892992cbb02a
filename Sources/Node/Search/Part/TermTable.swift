/// Numbers byte strings densely, and lists the documents in which each occurs.
///
/// Each of the 256 partitions has its own tables, so most terms have very few documents. A table therefore consists of a
/// few flat arrays, with no allocation for a term. Nothing is ever removed: the part is rebuilt instead.
import A2Base

struct TermTable {
    private let seed: UInt64
    private var bytes: [UInt8] = []
    /// Where each term ends in `bytes`.
    private var ends: [Int] = []
    /// Open addressing. A slot holds a term's number plus one, or zero.
    private var slots: [UInt32] = []

    init(seed: UInt64) { self.seed = seed }

    var count: Int { ends.count }
    var footprintBytes: Int { bytes.footprintBytes + ends.footprintBytes + slots.footprintBytes }

    @inline(__always)
    func withTerm<Result>(_ number: Int, _ body: (ByteView) -> Result) -> Result {
        let start = number == 0 ? 0 : ends[number - 1]
        return bytes.withView { body($0.slice(start, ends[number] - start)) }
    }

    func number(of term: ByteView) -> Int? {
        guard !slots.isEmpty, case let entry = slots[slot(for: term)], entry != 0 else { return nil }
        return Int(entry) - 1
    }

    /// A new term gets the next number.
    mutating func insert(_ term: ByteView) -> Int {
        if 4 * count >= 3 * slots.count { grow() }
        let slot = slot(for: term)
        if slots[slot] == 0 {
            bytes.makeRoom(for: term.count)
            bytes += term.raw
            ends.makeRoom(for: 1)
            ends.append(bytes.count)
            slots[slot] = UInt32(count)
        }
        return Int(slots[slot]) - 1
    }

    private func slot(for term: ByteView) -> Int {
        let mask = slots.count - 1
        var slot = Int(truncatingIfNeeded: keyHash(term, seed: seed)) & mask
        while slots[slot] != 0, withTerm(Int(slots[slot]) - 1, { $0 != term }) { slot = (slot + 1) & mask }
        return slot
    }

    private mutating func grow() {
        slots = Array(repeating: 0, count: max(2 * slots.count, 8))
        for number in 0..<count { slots[withTerm(number, slot(for:))] = UInt32(number + 1) }
    }
}

/// The occurrences of one term in one field of one document.
struct Posting {
    let document: Int
    let field: Int
    let count: Int
    fileprivate let positions: ByteReader

    func forEachPosition(_ body: (Int) -> Void) {
        var reader = positions
        var position = 0
        for _ in 0..<count {
            position += Int(reader.varint())
            body(position)
        }
    }
}

/// The postings of all terms, in the order of their arrival. Each links to the previous one of its term.
///
///     posting = distanceBack document field count positionStep...      all varints
struct InvertedIndex {
    private(set) var terms: TermTable
    private var postings: [UInt8] = []
    /// For each term, the offset of its latest posting; -1 before the first.
    private var latest: [Int] = []

    init(seed: UInt64) { terms = TermTable(seed: seed) }

    var footprintBytes: Int { terms.footprintBytes + postings.footprintBytes + latest.footprintBytes }

    mutating func insert(_ term: [UInt8]) -> Int {
        let number = term.withView { terms.insert($0) }
        if number == latest.count {
            latest.makeRoom(for: 1)
            latest.append(-1)
        }
        return number
    }

    /// The positions ascend.
    mutating func add(term: Int, document: Int, field: Int, positions: some Collection<Int>) {
        let offset = exchange(&latest[term], with: postings.count)
        append(varint: offset < 0 ? 0 : postings.count - offset)
        append(varint: document)
        append(varint: field)
        append(varint: positions.count)
        var previous = 0
        for position in positions { append(varint: position - exchange(&previous, with: position)) }
    }

    private mutating func append(varint number: Int) {
        postings.makeRoom(for: 10)
        var rest = number
        while rest >= 128 {
            postings.append(UInt8(rest & 127 | 128))
            rest >>= 7
        }
        postings.append(UInt8(rest))
    }

    /// Includes the postings of removed documents.
    func forEachPosting(of term: Int, _ body: (Posting) -> Void) {
        postings.withView { postings in
            var offset = latest[term]
            while offset >= 0 {
                var reader = ByteReader(postings.dropFirst(offset))
                let distance = Int(reader.varint())
                let document = Int(reader.varint())
                let field = Int(reader.varint())
                let count = Int(reader.varint())
                body(Posting(document: document, field: field, count: count, positions: reader))
                offset = distance == 0 ? -1 : offset - distance
            }
        }
    }

    func forEachTerm(matching pattern: TermPattern, _ body: (Int) -> Void) {
        if case .exact(let term) = pattern { return term.withView(terms.number(of:)).map(body) ?? () }
        for number in 0..<terms.count where terms.withTerm(number, pattern.matches) { body(number) }
    }
}
