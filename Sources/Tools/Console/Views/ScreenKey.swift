/// A key that is pressed on a full screen.

enum ScreenKey: Equatable {
    case character(UInt8)
    case up, down, left, right, pageUp, pageDown, escape

    /// Parses terminal input; a lone escape byte is the escape key.
    static func all(in bytes: [UInt8]) -> [ScreenKey] {
        var keys: [ScreenKey] = []
        var at = 0
        while at < bytes.count {
            let byte = bytes[at]
            at += 1
            guard byte == 27 else {
                keys.append(.character(byte))
                continue
            }
            guard at + 1 < bytes.count, bytes[at] == UInt8(ascii: "[") || bytes[at] == UInt8(ascii: "O") else {
                keys.append(.escape)
                continue
            }
            at += 1
            // An escape sequence has parameter bytes below 0x40, and then one byte that names the key.
            let start = at
            while at < bytes.count, bytes[at] < 0x40 { at += 1 }
            guard at < bytes.count else { break }
            switch (bytes[at], bytes[start]) {
            case (UInt8(ascii: "A"), _): keys.append(.up)
            case (UInt8(ascii: "B"), _): keys.append(.down)
            case (UInt8(ascii: "C"), _): keys.append(.right)
            case (UInt8(ascii: "D"), _): keys.append(.left)
            case (UInt8(ascii: "~"), UInt8(ascii: "5")): keys.append(.pageUp)
            case (UInt8(ascii: "~"), UInt8(ascii: "6")): keys.append(.pageDown)
            default: break
            }
            at += 1
        }
        return keys
    }
}
