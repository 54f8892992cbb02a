/// Numbers byte strings densely, and lists the documents in which each occurs.
///
/// Each of the 256 partitions has its own tables, so most terms have very few documents. A table therefore consists of a
/// few flat arrays, with no allocation for a term. Nothing is ever removed: the part is copied instead.
///
/// The tables are classes, because each use of a struct would retain and release all its arrays.
import A2Base

final class TermTable {
    private let seed: UInt64
    private var bytes: [UInt8] = []
    /// Where each term ends in `bytes`.
    private var ends: [Int] = []
    /// Open addressing. A slot holds a term's number plus one, or zero. Its spare high bits are those of the term's
    /// hash, so that a search rarely reads another term.
    private var slots: [UInt32] = []

    init(seed: UInt64) { self.seed = seed }

    var count: Int { ends.count }
    var footprintBytes: Int { bytes.footprintBytes + ends.footprintBytes + slots.footprintBytes }

    @inline(__always)
    func withTerm<Result>(_ number: Int, _ body: (ByteView) -> Result) -> Result {
        let start = number == 0 ? 0 : ends[number - 1]
        return bytes.withView { body($0.slice(start, ends[number] - start)) }
    }

    @inline(always)
    func forEachTerm(beginningWith prefix: [UInt8], _ body: (_ number: Int, _ term: ByteView) -> Void) {
        let ends = ends
        bytes.withView { bytes in
            var end = 0
            terms: for number in ends.indices {
                let start = exchange(&end, with: ends[number])
                guard end - start >= prefix.count else { continue }
                for offset in prefix.indices where bytes[start + offset] != prefix[offset] { continue terms }
                body(number, bytes.slice(start, end - start))
            }
        }
    }

    /// Reads byte by byte, because lending a view would retain and release the array.
    @inline(always)
    func isTerm(_ number: Int, after other: [UInt8]) -> Bool {
        let start = number == 0 ? 0 : ends[number - 1]
        let length = ends[number] - start
        for offset in 0..<min(length, other.count) where bytes[start + offset] != other[offset] {
            return bytes[start + offset] > other[offset]
        }
        return length > other.count
    }

    func number(of term: ByteView) -> Int? {
        guard !slots.isEmpty, case let entry = slots[find(term).slot], entry != 0 else { return nil }
        return number(in: entry)
    }

    /// A new term gets the next number.
    func insert(_ term: ByteView) -> Int {
        if 4 * count >= 3 * slots.count { grow() }
        let (slot, tag) = find(term)
        if slots[slot] == 0 {
            bytes.makeRoom(for: term.count)
            bytes += term.raw
            ends.makeRoom(for: 1)
            ends.append(bytes.count)
            slots[slot] = tag | UInt32(count)
        }
        return number(in: slots[slot])
    }

    private func number(in entry: UInt32) -> Int { Int(entry) & (slots.count - 1) - 1 }

    private func find(_ term: ByteView) -> (slot: Int, tag: UInt32) {
        let mask = UInt32(slots.count - 1)
        let hash = UInt32(truncatingIfNeeded: keyHash(term, seed: seed))
        var slot = hash & mask
        while case let entry = slots[Int(slot)], entry != 0 {
            if entry & ~mask == hash & ~mask, withTerm(number(in: entry), { $0 == term }) { break }
            slot = (slot &+ 1) & mask
        }
        return (Int(slot), hash & ~mask)
    }

    private func grow() {
        slots = Array(repeating: 0, count: max(2 * slots.count, 8))
        for number in 0..<count {
            let (slot, tag) = withTerm(number) { find($0) }
            slots[slot] = tag | UInt32(number + 1)
        }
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

/// The postings of all terms, in one array. Each links to the previous one of its term.
///
/// New postings are appended, and each of these costs a query a cache miss. A copy has those of a term side by side.
///
///     posting = distanceBack document field count positionStep...      all varints
final class InvertedIndex {
    let terms: TermTable
    private var postings: [UInt8] = []
    /// For each term, the offset of its latest posting; -1 before the first.
    private var latest: [Int] = []
    private var copiedBytes = 0
    private(set) var postingCount = 0
    private(set) var positionCount = 0
    private(set) var positionBytes = 0

    var postingBytes: Int { postings.count }
    var isScattered: Bool { postings.count - copiedBytes > 1024 + copiedBytes / 4 }

    init(seed: UInt64) { terms = TermTable(seed: seed) }

    var footprintBytes: Int { terms.footprintBytes + postings.footprintBytes + latest.footprintBytes }

    /// Fills an empty index. Returns the new number of each term of `other`; nil if none of its documents is left.
    @discardableResult
    func copy(_ other: InvertedIndex, _ numbers: Renumbering) -> [Int?] {
        postings.reserveCapacity(other.postings.count * numbers.kept.count / max(numbers.formerCount, 1))
        defer { copiedBytes = postings.count }
        return (0..<other.terms.count).map { former in
            var number: Int?
            other.forEachPosting(of: former) { posting in
                guard let document = numbers[posting.document] else { return }
                let term = number ?? other.terms.withTerm(former) { insert($0) }
                number = term
                beginPosting(term: term, document: document, field: posting.field, count: posting.count)
                var steps = posting.positions
                for _ in 0..<posting.count { append(positionStep: Int(steps.varint())) }
            }
            return number
        }
    }

    func insert(_ term: [UInt8]) -> Int { term.withView { insert($0) } }

    private func insert(_ term: ByteView) -> Int {
        let number = terms.insert(term)
        if number == latest.count {
            latest.makeRoom(for: 1)
            latest.append(-1)
        }
        return number
    }

    /// The positions ascend.
    func add(term: Int, document: Int, field: Int, positions: some Collection<Int>) {
        beginPosting(term: term, document: document, field: field, count: positions.count)
        var previous = 0
        for position in positions { append(positionStep: position - exchange(&previous, with: position)) }
    }

    private func append(positionStep: Int) {
        let start = postings.count
        append(varint: positionStep)
        positionCount += 1
        positionBytes += postings.count - start
    }

    private func beginPosting(term: Int, document: Int, field: Int, count: Int) {
        postingCount += 1
        let offset = exchange(&latest[term], with: postings.count)
        append(varint: offset < 0 ? 0 : postings.count - offset)
        append(varint: document)
        append(varint: field)
        append(varint: count)
    }

    private func append(varint number: Int) {
        postings.makeRoom(for: 10)
        var rest = number
        while rest >= 128 {
            postings.append(UInt8(rest & 127 | 128))
            rest >>= 7
        }
        postings.append(UInt8(rest))
    }

    /// Includes the postings of removed documents.
    @inline(always)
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
        terms.forEachTerm(beginningWith: pattern.literalPrefix) { if pattern.matches($1) { body($0) } }
    }
}
