/// Compiled request templates: bytes to copy, with numbers to write in between.
///
/// Rendering walks a short list of steps in one block of memory, without strings, arrays or reference counting. Keys
/// have twelve digits, so the surrounding bytes are constant. Only variable-length arguments (values of varying size,
/// numbers) need their header written each time.
import A2Base

/// Parameters common to a run's templates.
public struct RequestShape: Sendable, Equatable {
    public var keyPrefix = "key:"
    /// 0: a single key whose number is not filled in, as in redis-benchmark without -r.
    public var keyCount = 0
    public var valueSizes: ClosedRange<Int> = 3...3
    /// Values follow from their keys, so that replies can be checked.
    public var verifies = false
    public var lifetimeSeconds: ClosedRange<Int> = 3600...3600
    public init() {}
}

/// One command of a run.
public struct RequestPlan: Sendable {
    enum Step: Sendable, Equatable {
        case copy(offset: Int, count: Int)
        case keyDigits
        case argument(first: Int, count: Int)
    }

    enum Part: Sendable, Equatable {
        case copy(offset: Int, count: Int)
        case keyDigits
        case value
        case number(low: Int, span: Int)
    }

    public let template: CommandTemplate
    let isWrite: Bool
    /// See `CommandFacts.replyType`.
    let replyType: UInt8
    /// The reply is a value of the last key drawn, to be checked.
    let repliesValue: Bool
    private(set) var bytes: [UInt8] = []
    private(set) var steps: [Step] = []
    private(set) var parts: [Part] = []
    /// An upper bound on the length of a rendered request.
    private(set) var bytesMax = 0
    let shape: RequestShape

    private static let digits = 12

    public init(_ template: CommandTemplate, _ shape: RequestShape) {
        self.template = template
        self.shape = shape
        isWrite = template.commandNames.contains(where: CommandFacts.isWrite)
        replyType = CommandFacts.replyType(template.commandName)
        repliesValue = shape.verifies && ["GET", "GETSET", "GETDEL"].contains(template.commandName)
        if template.isInline {
            for (number, argument) in template.commands[0].enumerated() {
                if number > 0 { add(" ") }
                for case .text(let text) in argument { add(text) }
            }
            add("\r\n")
        } else {
            for arguments in template.commands {
                add("*\(arguments.count)\r\n")
                for argument in arguments { add(argument: argument) }
            }
        }
        bytesMax += steps.reduce(0) { total, step in
            switch step {
            case .copy(_, let count): total + count
            case .keyDigits: total + Self.digits
            case .argument(let first, let count):
                total + 32 + parts[first..<first + count].reduce(0) { $0 + longest($1) }
            }
        }
    }

    private func longest(_ part: Part) -> Int {
        switch part {
        case .copy(_, let count): count
        case .keyDigits: Self.digits
        case .value: shape.valueSizes.upperBound
        case .number: 20
        }
    }

    private mutating func add(_ text: String) { add(Array(text.utf8)) }

    /// Adjacent copies merge into one step.
    private mutating func add(_ more: [UInt8]) {
        if case .copy(let offset, let count)? = steps.last, offset + count == bytes.count {
            steps[steps.count - 1] = .copy(offset: offset, count: count + more.count)
        } else {
            steps.append(.copy(offset: bytes.count, count: more.count))
        }
        bytes += more
    }

    private mutating func add(argument: [CommandTemplate.Piece]) {
        if let length = fixedLength(argument) {
            add("$\(length)\r\n")
            for piece in argument { addFixed(piece) }
            return add("\r\n")
        }
        let first = parts.count
        for piece in argument { parts += self.parts(piece) }
        steps.append(.argument(first: first, count: parts.count - first))
    }

    private var literalKey: [UInt8] { Array("__rand_int__".utf8) }

    /// Nil when the length varies.
    private func fixedLength(_ argument: [CommandTemplate.Piece]) -> Int? {
        var length = 0
        for piece in argument {
            switch piece {
            case .text(let text): length += text.count
            case .key: length += shape.keyPrefix.utf8.count + Self.digits
            case .keyNumber, .score: length += Self.digits
            case .value:
                if shape.verifies || shape.valueSizes.count > 1 { return nil }
                length += shape.valueSizes.lowerBound
            case .number, .lifetime: return nil
            }
        }
        return length
    }

    private mutating func addFixed(_ piece: CommandTemplate.Piece) {
        switch piece {
        case .text(let text): add(text)
        case .key:
            add(shape.keyPrefix)
            addFixed(.keyNumber)
        case .keyNumber: if shape.keyCount > 0 { steps.append(.keyDigits) } else { add(literalKey) }
        case .score:
            if shape.keyCount > 0 { steps.append(.keyDigits) } else { add(String(repeating: "0", count: Self.digits)) }
        case .value: add([UInt8](repeating: UInt8(ascii: "x"), count: shape.valueSizes.lowerBound))
        case .number, .lifetime: preconditionFailure("a number has no fixed length")
        }
    }

    private mutating func parts(_ piece: CommandTemplate.Piece) -> [Part] {
        switch piece {
        case .text(let text): return [part(text)]
        case .key: return [part(Array(shape.keyPrefix.utf8))] + parts(.keyNumber)
        case .keyNumber: return [shape.keyCount > 0 ? .keyDigits : part(literalKey)]
        case .score: return [shape.keyCount > 0 ? .keyDigits : part([48])]
        case .value: return [.value]
        case .lifetime: return [.number(low: shape.lifetimeSeconds.lowerBound, span: shape.lifetimeSeconds.count)]
        case .number(let low, let high): return [.number(low: low, span: high - low + 1)]
        }
    }

    private mutating func part(_ text: [UInt8]) -> Part {
        defer { bytes += text }
        return .copy(offset: bytes.count, count: text.count)
    }
}

/// The values of a run: a block of text in which each key has its own start offset.
struct ValuePool: Sendable {
    private static let starts = 1 << 12
    let bytes: [UInt8]

    /// The text is the same in every run, so that one run can verify another's writes.
    init(valueBytesMax: Int) {
        var random = SeededRandom(seed: 20)
        bytes = (0..<Self.starts + valueBytesMax).map { _ in UInt8(ascii: "!") + UInt8(random.below(94)) }
    }

    @inline(__always)
    static func start(ofKey key: Int) -> Int {
        Int(truncatingIfNeeded: (UInt64(truncatingIfNeeded: key) &* 0x9E37_79B9_7F4A_7C15) >> 52)
    }
}

/// Renders the requests of one worker.
struct RequestRenderer: ~Copyable {
    private let steps: UnsafeMutableBufferPointer<RequestPlan.Step>
    private let parts: UnsafeMutableBufferPointer<RequestPlan.Part>
    private let bytes: UnsafeMutableBufferPointer<UInt8>
    private let pool: UnsafeMutableBufferPointer<UInt8>
    private let ranges: UnsafeMutableBufferPointer<Command>
    private var random: SeededRandom
    private var keys: KeyChooser
    /// The number of the key drawn last.
    private(set) var lastKey = 0

    private struct Command {
        let steps: Range<Int>
        let firstPart: Int
        let firstByte: Int
        let bytesMax: Int
        let isWrite: Bool
        /// The commands of a sequence work on the same key.
        let drawsOneKey: Bool
        let verifies: Bool
        let sizes: (low: Int, span: Int)
    }

    init(_ plans: [RequestPlan], pool: ValuePool, keys: KeyChooser, seed: UInt64) {
        func copied<Element>(_ elements: [Element]) -> UnsafeMutableBufferPointer<Element> {
            let memory = UnsafeMutableBufferPointer<Element>.allocate(capacity: max(elements.count, 1))
            _ = memory.initialize(from: elements)
            return memory
        }
        var commands = [Command]()
        var stepCount = 0
        var partCount = 0
        var byteCount = 0
        for plan in plans {
            let sizes = plan.shape.valueSizes
            commands.append(
                Command(
                    steps: stepCount..<stepCount + plan.steps.count, firstPart: partCount, firstByte: byteCount,
                    bytesMax: plan.bytesMax, isWrite: plan.isWrite, drawsOneKey: plan.template.commands.count > 1,
                    verifies: plan.shape.verifies,
                    sizes: (sizes.lowerBound, sizes.count)))
            stepCount += plan.steps.count
            partCount += plan.parts.count
            byteCount += plan.bytes.count
        }
        ranges = copied(commands)
        steps = copied(plans.flatMap(\.steps))
        parts = copied(plans.flatMap(\.parts))
        bytes = copied(plans.flatMap(\.bytes))
        self.pool = copied(pool.bytes)
        self.keys = keys
        random = SeededRandom(seed: seed)
    }

    deinit {
        steps.deallocate()
        parts.deallocate()
        bytes.deallocate()
        pool.deallocate()
        ranges.deallocate()
    }

    @inline(__always)
    mutating func drawBelow(_ bound: Int) -> Int { random.below(bound) }

    /// Sets the next sequential key.
    @inline(__always)
    mutating func seek(to key: Int) { keys.seek(to: key) }

    /// Appends one request of command `index`.
    @inline(__always)
    mutating func render(_ index: Int, into buffer: inout ByteBuffer) {
        let command = ranges[index]
        buffer.reserve(command.bytesMax)
        var place = buffer.writable
        if command.drawsOneKey { lastKey = keys.next(&random, isWrite: command.isWrite) }
        for step in command.steps {
            switch steps[step] {
            case .copy(let offset, let count):
                place.update(from: bytes.baseAddress.unsafelyPresent + command.firstByte + offset, count: count)
                place += count
            case .keyDigits:
                if !command.drawsOneKey { lastKey = keys.next(&random, isWrite: command.isWrite) }
                writeTwelveDigits(lastKey, to: place)
                place += 12
            case .argument(let first, let count): place += argument(command, first, count, to: place)
            }
        }
        buffer.commit(place - buffer.writable)
    }

    /// Renders an argument of variable length, and returns the number of bytes written. Its RESP header needs that
    /// length, so the body is written first, after room for the longest header, and is then moved up to the header.
    private mutating func argument(
        _ command: Command, _ first: Int, _ count: Int, to place: UnsafeMutablePointer<UInt8>
    ) -> Int {
        let headerRoom = 24
        let body = place + headerRoom
        var length = 0
        for index in command.firstPart + first..<command.firstPart + first + count {
            switch parts[index] {
            case .copy(let offset, let count):
                (body + length).update(
                    from: bytes.baseAddress.unsafelyPresent + command.firstByte + offset, count: count)
                length += count
            case .keyDigits:
                if !command.drawsOneKey { lastKey = keys.next(&random, isWrite: command.isWrite) }
                writeTwelveDigits(lastKey, to: body + length)
                length += 12
            case .value:
                let size =
                    command.sizes.span == 1 ? command.sizes.low : command.sizes.low + random.below(command.sizes.span)
                let start = command.verifies ? ValuePool.start(ofKey: lastKey) : 0
                (body + length).update(from: pool.baseAddress.unsafelyPresent + start, count: size)
                length += size
            case .number(let low, let span):
                length += writeDecimal(Int64(low + random.below(span)), to: body + length)
            }
        }
        place[0] = UInt8(ascii: "$")
        var at = 1 + writeDecimal(UInt64(length), to: place + 1)
        place[at] = 13
        place[at + 1] = 10
        at += 2
        (place + at).update(from: body, count: length)
        at += length
        place[at] = 13
        place[at + 1] = 10
        return at + 2
    }

    /// The start of the value that is written for this key, against which replies are verified.
    @inline(__always)
    func expected(ofKey key: Int) -> UnsafePointer<UInt8> {
        UnsafePointer(pool.baseAddress.unsafelyPresent + ValuePool.start(ofKey: key))
    }
}

extension Optional {
    /// Unwraps the address of allocated memory, which is never nil.
    @inline(__always)
    fileprivate var unsafelyPresent: Wrapped {
        guard let self else { preconditionFailure("memory without an address") }
        return self
    }
}

/// Writes `number` as twelve digits. It is split into two halves of six, written in digit pairs, so that the divisions
/// are independent.
@inline(__always)
func writeTwelveDigits(_ number: Int, to place: UnsafeMutablePointer<UInt8>) {
    let (high, low) = UInt64(truncatingIfNeeded: number).quotientAndRemainder(dividingBy: 1_000_000)
    writeSixDigits(UInt32(truncatingIfNeeded: high), to: place)
    writeSixDigits(UInt32(truncatingIfNeeded: low), to: place + 6)
}

@inline(__always)
private func writeSixDigits(_ number: UInt32, to place: UnsafeMutablePointer<UInt8>) {
    let (top, rest) = number.quotientAndRemainder(dividingBy: 10000)
    let (middle, bottom) = rest.quotientAndRemainder(dividingBy: 100)
    writeTwoDigits(top, to: place)
    writeTwoDigits(middle, to: place + 2)
    writeTwoDigits(bottom, to: place + 4)
}

@inline(__always)
private func writeTwoDigits(_ number: UInt32, to place: UnsafeMutablePointer<UInt8>) {
    let (tens, ones) = number.quotientAndRemainder(dividingBy: 10)
    place[0] = 48 &+ UInt8(truncatingIfNeeded: tens)
    place[1] = 48 &+ UInt8(truncatingIfNeeded: ones)
}
