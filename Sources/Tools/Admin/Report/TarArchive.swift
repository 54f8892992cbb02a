/// Writes small files as a tar archive in the ustar format.

struct TarArchive {
    private var blocks: [UInt8] = []
    private let unixSeconds: Int

    private static let blockBytes = 512

    init(unixSeconds: Int) { self.unixSeconds = unixSeconds }

    /// Two empty blocks end an archive.
    var bytes: [UInt8] { blocks + repeatElement(0, count: 2 * Self.blockBytes) }

    mutating func add(_ path: String, _ text: String) {
        precondition(path.utf8.count < 100, "the path does not fit in the header")
        var header = [UInt8](repeating: 0, count: Self.blockBytes)
        func set(_ text: String, at offset: Int) {
            header.replaceSubrange(offset..<offset + text.utf8.count, with: text.utf8)
        }
        func octal(_ number: Int, digits: Int) -> String {
            String((String(repeating: "0", count: digits) + String(number, radix: 8)).suffix(digits))
        }
        set(path, at: 0)
        set(octal(0o600, digits: 7), at: 100)
        for ownerOffset in [108, 116] { set(octal(0, digits: 7), at: ownerOffset) }
        set(octal(text.utf8.count, digits: 11), at: 124)
        set(octal(unixSeconds, digits: 11), at: 136)
        // The checksum counts its own field as blanks. The type of a regular file follows it.
        set("        0", at: 148)
        set("ustar\u{0}00", at: 257)
        set(octal(header.reduce(0) { $0 + Int($1) }, digits: 6) + "\u{0}", at: 148)
        blocks += header + text.utf8
        blocks += repeatElement(0, count: (Self.blockBytes - blocks.count % Self.blockBytes) % Self.blockBytes)
    }
}
