/// Numbers byte strings densely, and lists the documents in which each occurs.
///
/// Each of the 256 partitions has its own tables, so most terms have very few documents. A table therefore consists of a
/// few flat arrays, with no allocation for a term. Nothing is ever removed: the part is copied instead.
///
/// A copy numbers its terms in their order, so that those with a prefix are adjacent, and so are their postings.
import A2Base

final class TermTable {
    private struct Term {
        /// The offset in `bytes` at which the term ends.
        let end: Int
        /// A number that the table's user stores with the term. It is kept here so that a lookup loads it into the CPU
        /// cache too.
        var value = -1
    }

    private let seed: UInt64
    private var bytes = FlatArray<UInt8>()
    private var terms = FlatArray<Term>()
    /// The terms with a number below this one are sorted by their bytes.
    private var sortedCount = 0
    /// Open addressing. A slot holds a term's number plus one, or zero. Its spare high bits are those of the term's
    /// hash, so that a search rarely reads another term.
    private var slots = FlatArray<UInt32>()

    init(seed: UInt64) { self.seed = seed }

    var count: Int { terms.count }
    var footprintBytes: Int { bytes.footprintBytes + terms.footprintBytes + slots.footprintBytes }

    /// Valid until the next insert.
    @inline(always)
    private func term(_ number: Int) -> ByteView {
        let start = number == 0 ? 0 : terms[number - 1].end
        return bytes.view.slice(start, terms[number].end - start)
    }

    /// `body` must not insert into this table.
    @inline(always)
    func withTerm<Result>(_ number: Int, _ body: (ByteView) -> Result) -> Result { body(term(number)) }

    /// The number that the table's user stores with a term; negative until it is set.
    subscript(valueOf number: Int) -> Int {
        @inline(always) get { terms[number].value }
        @inline(always) set { terms[number].value = newValue }
    }

    @inline(always)
    func forEachTerm(beginningWith prefix: ByteView, _ body: (_ number: Int, _ term: ByteView) -> Void) {
        var number = prefix.isEmpty ? 0 : (0..<sortedCount).firstSorted { term($0) >= prefix }
        while number < count {
            let term = term(number)
            // Comparing the first byte first avoids a function call for most terms.
            if prefix.isEmpty
                || term.count >= prefix.count && term[0] == prefix[0] && term.slice(0, prefix.count) == prefix
            {
                body(number, term)
            } else if number < sortedCount {
                number = sortedCount - 1
            }
            number += 1
        }
    }

    /// The numbers of all terms in the order of their bytes.
    var ascendingNumbers: [Int] {
        var added = Array(sortedCount..<count).sortedInline { term($0) < term($1) }[...]
        var numbers: [Int] = []
        numbers.reserveCapacity(count)
        for number in 0..<sortedCount {
            while let next = added.first, term(next) < term(number) { numbers.append(added.removeFirst()) }
            numbers.append(number)
        }
        return numbers + added
    }

    func number(of term: ByteView) -> Int? {
        guard slots.count > 0, case let entry = slots[find(term).slot], entry != 0 else { return nil }
        return number(in: entry)
    }

    @inline(always)
    func prefetch(_ term: ByteView) {
        if slots.count > 0 { slots.prefetch(Int(truncatingIfNeeded: keyHash(term, seed: seed)) & (slots.count - 1)) }
    }

    /// Returns the term's number. A term that is not in the table yet is added with the next number.
    func insert(_ new: ByteView) -> Int {
        if 4 * count >= 3 * slots.count { grow() }
        let (slot, tag) = find(new)
        if slots[slot] == 0 {
            if sortedCount == count, count == 0 || term(count - 1) < new { sortedCount += 1 }
            bytes.append(contentsOf: new)
            terms.append(Term(end: bytes.count))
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
        let slotCount = max(2 * slots.count, 8)
        slots.removeAll()
        slots.extend(to: slotCount, with: 0)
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
    fileprivate let positions: PostingReader

    func forEachPosition(_ body: (Int) -> Void) {
        var reader = positions
        var position = 0
        for _ in 0..<count {
            position += reader.next()
            body(position)
        }
    }
}

/// Decodes the postings that `InvertedIndex` has written, without checks. `ByteReader` would cost a function call for
/// most document numbers.
private struct PostingReader {
    var at: UnsafePointer<UInt8>

    @inline(always)
    mutating func next() -> Int {
        var number = 0
        var shift = 0
        repeat {
            number |= Int(at.pointee & 127) &<< shift
            shift &+= 7
            at += 1
        } while at[-1] >= 128
        return number
    }
}

/// The postings of all terms, in one array. Each links to the previous one of its term.
///
/// New postings are appended, so they are scattered, and each costs a query a cache miss. In a copy of the index, the
/// postings of a term lie side by side.
///
///     posting = distanceBack document field count positionStep...      all varints
final class InvertedIndex {
    /// The value stored with each term is the offset of its latest posting in `postings`.
    let terms: TermTable
    private var postings = FlatArray<UInt8>()
    private var copiedBytes = 0
    private(set) var postingCount = 0
    private(set) var positionCount = 0
    private(set) var positionBytes = 0

    var postingBytes: Int { postings.count }
    var isScattered: Bool { postings.count - copiedBytes > 1024 + copiedBytes / 4 }

    init(seed: UInt64) { terms = TermTable(seed: seed) }

    var footprintBytes: Int { terms.footprintBytes + postings.footprintBytes }

    /// Fills an empty index. Returns the new number of each term of `other`; nil if none of its documents is left.
    @discardableResult
    func copy(_ other: InvertedIndex, _ numbers: Renumbering) -> [Int?] {
        postings.reserve(other.postings.count * numbers.kept.count / max(numbers.formerCount, 1))
        defer { copiedBytes = postings.count }
        var termNumbers = [Int?](repeating: nil, count: other.terms.count)
        for former in other.terms.ascendingNumbers {
            other.forEachPosting(of: former) { posting in
                guard let document = numbers[posting.document] else { return }
                let term = termNumbers[former] ?? other.terms.withTerm(former, terms.insert)
                termNumbers[former] = term
                beginPosting(term: term, document: document, field: posting.field, count: posting.count)
                var steps = posting.positions
                for _ in 0..<posting.count { append(positionStep: steps.next()) }
            }
        }
        return termNumbers
    }

    func insert(_ term: [UInt8]) -> Int { term.withView { terms.insert($0) } }

    /// Appends a posting. `positions` must be in ascending order.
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
        let offset = exchange(&terms[valueOf: term], with: postings.count)
        append(varint: offset < 0 ? 0 : postings.count - offset)
        append(varint: document)
        append(varint: field)
        append(varint: count)
    }

    private func append(varint number: Int) {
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
        var offset = terms[valueOf: term]
        while offset >= 0 {
            var reader = PostingReader(at: postings.view.dropFirst(offset).start)
            let distance = reader.next()
            let document = reader.next()
            let field = reader.next()
            let count = reader.next()
            body(Posting(document: document, field: field, count: count, positions: reader))
            offset = distance == 0 ? -1 : offset - distance
        }
    }

    func forEachTerm(matching pattern: TermPattern, _ body: (Int) -> Void) {
        if case .exact(let term) = pattern { return term.withView(terms.number(of:)).map(body) ?? () }
        pattern.literalPrefix.withView { terms.forEachTerm(beginningWith: $0) { if pattern.matches($1) { body($0) } } }
    }
}
