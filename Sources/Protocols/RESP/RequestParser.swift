/// Finds the arguments of requests in a connection's query buffer, without copying.
///
/// The parser owns no bytes. Each call of `next` gets a view of all readable bytes, and every offset is relative to the
/// start of that view, so the buffer may grow, move or compact between calls. Only `finishBatch` moves the origin: it
/// returns the number of bytes to consume and rebases the ranges of an unfinished command. That happens at most once
/// per command, so parsing stays linear when a million arguments arrive in small pieces.
///
/// One iteration of a connection:
///
///     while commands < Limits.batchCommandsMax, case .command(let arguments, let end) = parser.next(…) { … }
///     execute them in order; when the client must wait: parser.rewind or parser.putBack, see there
///     buffer.consume(parser.finishBatch(&list))
///
/// An unauthenticated client is served one command at a time, because AUTH changes `limits`.
///
/// An incomplete bulk of at least `blockArgumentBytesMin` bypasses the query buffer. On `.largeBulk(length,
/// payloadOffset, available)` the connection executes the preceding commands, finishes the batch and calls `next`
/// again, which returns the same case with rebased offsets. It then copies the `available` bytes at `payloadOffset`
/// (the rest of the buffer) into a block, truncates the buffer to `payloadOffset`, reads `length - available` bytes
/// from the socket into the block, and calls `resumeAfterBlock`. The trailing CR LF goes to the query buffer. A
/// connection may instead keep reading into the buffer.
///
/// Accepted input and errors match Redis 7.0: the byte after a CR and the two after a payload are not checked, a NUL
/// hides the rest of the line, and lengths are canonical integers.
import A2Base

public struct ParserLimits: Sendable {
    /// proto-max-bulk-len.
    public private(set) var bulkBytesMax: Int
    public private(set) var blockArgumentBytesMin: Int
    public var isAuthenticated: Bool

    /// Both limits are at least 100, so the fast path need not check two-digit lengths.
    public init(
        bulkBytesMax: Int = Limits.bulkBytesMax, blockArgumentBytesMin: Int = Limits.blockArgumentBytesMin,
        isAuthenticated: Bool = true
    ) {
        self.bulkBytesMax = min(max(bulkBytesMax, 100), Int.max / 2)
        self.blockArgumentBytesMin = max(blockArgumentBytesMin, 100)
        self.isAuthenticated = isAuthenticated
    }
}

public struct RequestParser: ~Copyable {
    public enum Outcome: Equatable, Sendable {
        /// A whole command: its indices in the list, and the offset just after its last byte.
        case command(arguments: Range<Int>, end: Int)
        /// At least `wanted` more bytes are needed.
        case incomplete(wanted: Int)
        /// A large argument that may bypass the query buffer; see the top of the file. Its payload has `length` bytes,
        /// of which only `available` have arrived, from `payloadOffset` on.
        case largeBulk(length: Int, payloadOffset: Int, available: Int)
        /// The reply to send before closing. Every later call returns the same failure.
        case failure(ProtocolFailure)
    }

    /// States of `bulkLength` that are not lengths.
    private static let headerExpected = -1
    private static let trailerExpected = -2
    private static let failed = -3
    /// `argumentsLeft` of a command that was put back: all its arguments are in the list.
    private static let wasPutBack = -1

    /// The next byte to look at.
    private var position = 0
    /// Where the unfinished command begins; `position` when there is none.
    private var commandStart = 0
    private var firstArgument = 0
    private var argumentsLeft = 0
    /// The length of the bulk string whose header has been read, or a negative state such as `headerExpected`.
    private var bulkLength = RequestParser.headerExpected
    /// No line end lies between `position` and here: a line arriving byte by byte is searched once.
    private var scanned = 0
    private var failure = ProtocolFailure.inlineTooLong

    public init() {}

    /// Whether a command has begun but not arrived whole, or was put back.
    public var isInsideCommand: Bool { argumentsLeft != 0 }

    /// Whether this batch has parsed a whole command. If so, the blocks of large arguments are not needed once the
    /// batch has run: only its first command can have any, because the parser stops at the next large argument.
    public var hasFinishedCommand: Bool { firstArgument > 0 }

    public mutating func next(
        _ view: ByteView, into list: inout ArgumentList, limits: borrowing ParserLimits
    ) -> Outcome {
        // Offsets are 32 bits; the connection closes at half of that (`queryBufferBytesMax`).
        let end = min(view.count, Int(Int32.max))
        let start = view.start
        if argumentsLeft == 0 {
            guard position < end else { return .incomplete(wanted: 1) }
            let word = end - position >= 4 ? load32(start + position) : 0
            let count = Int(word >> 8 & 0xFF) - 49
            // "*N\r\n", N from 1 to 9.
            if word & 0xFFFF_00FF == 0x0A0D_002A, count >= 0, count < 9 {
                argumentsLeft = count + 1
                position += 4
            } else if let outcome = begin(ByteView(start: start, count: end), &list, limits) {
                return outcome
            }
        }
        var at = position
        var left = argumentsLeft
        list.reserve(min(left, 64))
        while left > 0 {
            if bulkLength == Self.headerExpected, list.capacity > list.count,
                let header = shortHeader(start + at, end &- at, limits)
            {
                let payload = at &+ header.size
                list.base[list.count] = ArgumentRange(offset: Int32(truncatingIfNeeded: payload), count: header.length)
                list.count &+= 1
                at = payload &+ header.length &+ 2
                left &-= 1
                continue
            }
            position = at
            argumentsLeft = left
            if let outcome = argument(ByteView(start: start, count: end), &list, limits) { return outcome }
            at = position
            left = argumentsLeft
        }
        let first = firstArgument
        position = at
        argumentsLeft = 0
        commandStart = at
        firstArgument = list.count
        return .command(arguments: Range(uncheckedBounds: (first, list.count)), end: at)
    }

    /// Ends a batch whose commands have been executed: returns how many bytes the connection must now consume.
    /// Ranges of finished commands are gone after this, those of an unfinished one count from the new origin.
    @inline(__always)
    public mutating func finishBatch(_ list: inout ArgumentList) -> Int {
        let consumed = commandStart
        list.removeFirst(firstArgument, movingOriginBy: consumed)
        position -= consumed
        scanned = max(scanned - consumed, 0)
        commandStart = 0
        firstArgument = 0
        return consumed
    }

    /// Forgets everything parsed from `end` on, the end of a command of this batch: it will be parsed again.
    /// The list keeps its ranges until `finishBatch`.
    public mutating func rewind(to end: Int, _ list: borrowing ArgumentList) {
        precondition(end >= 0 && end <= commandStart, "rewinding to \(end), past \(commandStart)")
        position = end
        commandStart = end
        firstArgument = list.count
        argumentsLeft = 0
        bulkLength = Self.headerExpected
        scanned = end
    }

    /// Puts back a command of this batch that must wait, and discards everything parsed after it. After `finishBatch`,
    /// `next` returns the same arguments. They are not parsed again, because the payload of a large argument is not in
    /// the query buffer.
    ///
    /// `start` is where the command before it ended, 0 for the first of a batch.
    public mutating func putBack(_ arguments: Range<Int>, from start: Int, to end: Int, _ list: inout ArgumentList) {
        precondition(start >= 0 && start <= end && end <= commandStart, "putting back \(start)..<\(end)")
        list.truncate(to: arguments.upperBound)
        position = end
        commandStart = start
        firstArgument = arguments.lowerBound
        argumentsLeft = Self.wasPutBack
        bulkLength = Self.headerExpected
        scanned = end
    }

    /// Continues after the connection has read the payload announced by `.largeBulk` into its `block`. The query buffer
    /// must end where that payload began.
    public mutating func resumeAfterBlock(_ block: Int32, into list: inout ArgumentList) {
        precondition(block >= 0 && bulkLength > 0 && argumentsLeft > 0, "no bulk was waiting for block \(block)")
        list.append(ArgumentRange(offset: 0, count: bulkLength, block: block))
        bulkLength = Self.trailerExpected
    }

    /// The slow path for the start of a command: any array header, an inline command, or input to skip. Nil when an
    /// array has begun.
    @inline(never)
    private mutating func begin(
        _ bytes: ByteView, _ list: inout ArgumentList, _ limits: borrowing ParserLimits
    ) -> Outcome? {
        while true {
            commandStart = position
            guard position < bytes.count else { return .incomplete(wanted: 1) }
            let isArray = bytes[position] == UInt8(ascii: "*")
            guard let lineEnd = lineEnd(isArray ? 0x0D : 0x0A, in: bytes) else {
                guard bytes.count - position > Limits.inlineBytesMax else { return .incomplete(wanted: 1) }
                return fail(isArray ? .argumentCountTooLong : .inlineTooLong)
            }
            if isArray {
                guard lineEnd + 2 <= bytes.count else { return .incomplete(wanted: 1) }
                let digits = bytes.slice(position + 1, lineEnd - position - 1)
                guard let count = digits.canonicalInteger, count <= Int64(Int32.max) else {
                    return fail(.invalidArgumentCount)
                }
                if count > Int64(Limits.argumentsMaxUnauthenticated), !limits.isAuthenticated {
                    return fail(.unauthenticatedArgumentCount)
                }
                position = lineEnd + 2
                if count > 0 {
                    argumentsLeft = Int(count)
                    return nil
                }
                continue
            }
            let line = bytes.slice(0, lineEnd > position && bytes[lineEnd - 1] == 0x0D ? lineEnd - 1 : lineEnd)
            guard list.appendInline(line, from: position) else {
                list.truncate(to: firstArgument)
                return fail(.unbalancedQuotes)
            }
            position = lineEnd + 1
            if list.count > firstArgument {
                let first = firstArgument
                commandStart = position
                firstArgument = list.count
                return .command(arguments: first..<list.count, end: position)
            }
        }
    }

    /// Parses one argument, from any state. Returns nil when the argument is complete, and otherwise the outcome for
    /// `next` to return.
    @inline(never)
    private mutating func argument(
        _ bytes: ByteView, _ list: inout ArgumentList, _ limits: borrowing ParserLimits
    ) -> Outcome? {
        if bulkLength == Self.failed { return .failure(failure) }
        if bulkLength == Self.trailerExpected {
            let missing = position + 2 - bytes.count
            if missing > 0 { return .incomplete(wanted: missing) }
            takeArgument(endingAt: position + 2)
            return nil
        }
        if bulkLength == Self.headerExpected, let outcome = header(bytes, limits) { return outcome }
        let available = bytes.count - position
        if available >= bulkLength + 2 {
            list.append(ArgumentRange(offset: Int32(truncatingIfNeeded: position), count: bulkLength))
            takeArgument(endingAt: position + bulkLength + 2)
            return nil
        }
        if bulkLength >= limits.blockArgumentBytesMin, available < bulkLength {
            return .largeBulk(length: bulkLength, payloadOffset: position, available: available)
        }
        return .incomplete(wanted: bulkLength + 2 - available)
    }

    private mutating func takeArgument(endingAt end: Int) {
        position = end
        bulkLength = Self.headerExpected
        argumentsLeft -= 1
    }

    /// Reads "$N\r\n" into `bulkLength`; nil when that worked.
    private mutating func header(_ bytes: ByteView, _ limits: borrowing ParserLimits) -> Outcome? {
        guard let lineEnd = lineEnd(0x0D, in: bytes) else {
            guard bytes.count - position > Limits.inlineBytesMax else { return .incomplete(wanted: 1) }
            return fail(.bulkCountTooLong)
        }
        guard lineEnd + 2 <= bytes.count else { return .incomplete(wanted: 1) }
        let mark = bytes[position]
        guard mark == UInt8(ascii: "$") else { return fail(.expectedBulk(got: mark)) }
        guard let length = bytes.slice(position + 1, lineEnd - position - 1).canonicalInteger,
            length >= 0, length <= Int64(limits.bulkBytesMax)
        else { return fail(.invalidBulkLength) }
        if length > Int64(Limits.bulkBytesMaxUnauthenticated), !limits.isAuthenticated {
            return fail(.unauthenticatedBulkLength)
        }
        bulkLength = Int(length)
        position = lineEnd + 2
        return nil
    }

    /// The index of the next `terminator` at or after `position`; nil if there is none. As in Redis, it is never found
    /// if a NUL precedes it.
    private mutating func lineEnd(_ terminator: UInt8, in bytes: ByteView) -> Int? {
        let from = max(position, scanned)
        guard from <= bytes.count else { return nil }
        let rest = bytes.dropFirst(from)
        let found = rest.firstIndex(of: terminator)
        if let hidden = rest.slice(0, found ?? rest.count).firstIndex(of: 0) {
            scanned = from + hidden
            return nil
        }
        guard let found else {
            scanned = bytes.count
            return nil
        }
        return from + found
    }

    private mutating func fail(_ reason: ProtocolFailure) -> Outcome {
        failure = reason
        bulkLength = Self.failed
        // Pretend to be inside a command, so that the fast path of `next` does not take the offending bytes for a new
        // one.
        argumentsLeft = max(argumentsLeft, 1)
        return .failure(reason)
    }
}

@inline(__always)
private func load32(_ place: UnsafePointer<UInt8>) -> UInt32 {
    UInt32(littleEndian: UnsafeRawPointer(place).loadUnaligned(as: UInt32.self))
}

/// Parses a canonical bulk header that is within all limits and whose payload is within `available`. Nil selects the
/// slow path. The shortest bulk, "$0\r\n\r\n", has six bytes.
@inline(__always)
private func shortHeader(
    _ place: UnsafePointer<UInt8>, _ available: Int, _ limits: borrowing ParserLimits
) -> (size: Int, length: Int)? {
    guard available >= 6 else { return nil }
    let word = load32(place)
    let first = Int(word >> 8 & 0xFF) - 48
    if word & 0xFFFF_00FF == 0x0A0D_0024 {
        guard first >= 0, first < 10, first + 6 <= available else { return nil }
        return (4, first)
    }
    guard word & 0xFF == 0x24, first > 0, first < 10 else { return nil }
    if case let second = Int(word >> 16 & 0xFF) &- 48, second >= 0, second < 10, word >> 24 == 0x0D {
        return place[4] == 0x0A && first &* 10 &+ second &+ 7 <= available ? (5, first &* 10 &+ second) : nil
    }
    var length = first
    var at = 2
    while at < 8, at + 1 < available {
        let digit = place[at] &- 48
        if digit >= 10 { break }
        length = length * 10 + Int(digit)
        at += 1
    }
    guard at + 1 < available, place[at] == 0x0D, place[at + 1] == 0x0A, at + 4 + length <= available else { return nil }
    if length > 99 {
        guard length < limits.blockArgumentBytesMin, length <= limits.bulkBytesMax,
            limits.isAuthenticated || length <= Limits.bulkBytesMaxUnauthenticated
        else { return nil }
    }
    return (at + 2, length)
}
