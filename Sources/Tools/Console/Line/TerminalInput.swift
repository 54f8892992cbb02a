/// Terminal input: keys, and pastes, which terminals bracket with markers.
import A2Base
import A2OS

/// Finds bracketed-paste markers in terminal input, even across reads.
struct PasteScanner {
    enum Piece: Equatable {
        case typed([UInt8])
        case pasted([UInt8])
    }

    static let begin = Array("\u{1B}[200~".utf8)
    static let end = Array("\u{1B}[201~".utf8)

    /// A partial marker, or an unfinished paste.
    private var held: [UInt8] = []
    /// The number of bytes of `held` that are known to contain no marker.
    private var searched = 0
    private(set) var isInside = false

    mutating func take(_ bytes: [UInt8]) -> [Piece] {
        held += bytes
        var pieces: [Piece] = []
        while let found = position(of: isInside ? Self.end : Self.begin) {
            let before = Array(held[..<found])
            held.removeFirst(found + Self.begin.count)
            searched = 0
            if isInside { pieces.append(.pasted(before)) } else if !before.isEmpty { pieces.append(.typed(before)) }
            isInside.toggle()
        }
        if isInside {
            searched = max(held.count - Self.end.count + 1, 0)
            return pieces
        }
        // Holds back a tail that may be the start of a marker. That also delays a lone Escape key, which does no harm,
        // because libedit waits for the next byte too.
        let kept = (0..<Self.begin.count).last { held.suffix($0).elementsEqual(Self.begin.prefix($0)) } ?? 0
        if held.count > kept { pieces.append(.typed(Array(held.dropLast(kept)))) }
        held.removeFirst(held.count - kept)
        searched = 0
        return pieces
    }

    private func position(of mark: [UInt8]) -> Int? {
        var at = searched
        while let found = held[at...].firstIndex(of: mark[0]) {
            if held[found...].starts(with: mark) { return found }
            at = found + 1
        }
        return nil
    }
}

/// Terminal input that has been read but not consumed.
struct TerminalInput {
    enum Event: Equatable {
        case key(UInt8)
        case paste([UInt8])
    }

    /// An arrow key. The raw value is the last byte of its escape sequence.
    enum Arrow: UInt8 {
        case up = 0x41
        case down, right
    }

    private var pieces: [PasteScanner.Piece] = []
    private var keys: [UInt8] = []
    private var keyAt = 0
    private var scanner = PasteScanner()
    /// Far more than any paste; further input is left unread.
    private static let bytesMax = 64 << 20

    /// Takes the next key or paste; nil when all input that has been read is consumed.
    mutating func next() -> Event? {
        while true {
            if keyAt < keys.count {
                defer { keyAt += 1 }
                return .key(keys[keyAt])
            }
            guard !pieces.isEmpty else { return nil }
            switch pieces.removeFirst() {
            case .typed(let bytes):
                keys = bytes
                keyAt = 0
            case .pasted(let bytes): return .paste(bytes)
            }
        }
    }

    var hasKeys: Bool { keyAt < keys.count }

    /// Puts bytes before all others, as if typed.
    mutating func type(_ bytes: [UInt8]) {
        keys = bytes + keys[keyAt...]
        keyAt = 0
    }

    /// Puts bytes before all others, as if they were pasted.
    mutating func paste(_ bytes: [UInt8]) {
        pieces.insert(contentsOf: [.pasted(bytes), .typed(Array(keys[keyAt...]))], at: 0)
        keys = []
        keyAt = 0
    }

    /// Where `byte` begins an arrow, takes the other bytes of that key. Ctrl-P, Ctrl-N and Ctrl-F count as arrows.
    mutating func takeArrow(beginning byte: UInt8) -> (arrow: Arrow?, rest: [UInt8]) {
        switch byte {
        case 0x10: return (.up, [])
        case 0x0E: return (.down, [])
        case 0x06: return (.right, [])
        case 0x1B:
            let rest = Array(keys[keyAt...].prefix(2))
            guard rest.count == 2, "[O".utf8.contains(rest[0]), let arrow = Arrow(rawValue: rest[1]) else {
                return (nil, [])
            }
            keyAt += 2
            return (arrow, rest)
        default: return (nil, [])
        }
    }

    /// Reads the available input; false at end of input.
    mutating func fill() -> Bool {
        guard let bytes = StandardInput.piece() else { return true }
        pieces += scanner.take(bytes)
        return !bytes.isEmpty
    }

    /// Reads all input that waits in the terminal, if earlier input is still unconsumed. Otherwise a Ctrl-C behind that
    /// input would be delayed.
    mutating func fillAhead() {
        guard keyAt < keys.count || !pieces.isEmpty || scanner.isInside else { return }
        var count = 0
        while count < Self.bytesMax, Readiness.wait(0, timeoutMilliseconds: 0) == .ready {
            guard let bytes = StandardInput.piece(), !bytes.isEmpty else { return }
            count += bytes.count
            pieces += scanner.take(bytes)
        }
    }

    mutating func clear() { self = TerminalInput() }
}
