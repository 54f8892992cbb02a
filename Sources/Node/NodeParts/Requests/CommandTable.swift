/// All command rows, and their lookup by name.
///
/// Lookup is a small open-addressed table over the folded name: two loads and a comparison.
import A2Base

public struct CommandTable: Equatable, @unchecked Sendable {
    /// Top-level commands in the order of their groups.
    public let commands: UnsafeBufferPointer<CommandSpec>
    /// The number of rows, including subcommands. Each has a `CommandSpec.index` below it.
    public let rowCount: Int
    /// The ACL categories of every row, by `CommandSpec.index`. Not an array, so that a copy of the table counts no reference.
    let categories: UnsafeMutableBufferPointer<[CommandCategory]>
    private let slots: UnsafeMutablePointer<Int16>
    private static let slotCount = 2048

    public init(_ specs: [CommandSpec]) {
        var rows: [CommandSpec] = []
        var index = 0
        for var row in specs {
            row.index = index
            index += 1
            let parent = row.name
            let inherited = row.flags.intersection(.inherited)
            for position in row.subcommands.indices {
                row.subcommands[position].index = index
                row.subcommands[position].parent = parent
                row.subcommands[position].flags.formUnion(inherited)
                index += 1
            }
            row.settleSubcommands()
            rows.append(row)
        }
        rowCount = index
        categories = .allocate(capacity: rowCount)
        _ = categories.initialize(from: rows.flatMap { [$0] + $0.subcommands }.map(\.aclCategories))
        let storage = UnsafeMutableBufferPointer<CommandSpec>.allocate(capacity: rows.count)
        _ = storage.initialize(from: rows)
        commands = UnsafeBufferPointer(storage)
        slots = .allocate(capacity: Self.slotCount)
        slots.initialize(repeating: -1, count: Self.slotCount)
        for (position, row) in rows.enumerated() {
            var slot = Self.slot(ByteView(row.name))
            while slots[slot] >= 0 {
                precondition(rows[Int(slots[slot])].name.description != row.name.description, "two rows \(row.name)")
                slot = (slot + 1) & (Self.slotCount - 1)
            }
            slots[slot] = Int16(position)
        }
    }

    public static func == (left: CommandTable, right: CommandTable) -> Bool { left.slots == right.slots }

    @inline(__always)
    private static func slot(_ name: ByteView) -> Int {
        var word: UInt64 = UInt64(truncatingIfNeeded: name.count)
        if name.count >= 8 {
            word = word &+ (name.word64(at: 0) | 0x2020_2020_2020_2020)
            word = word &* 0x9E37_79B9_7F4A_7C15 ^ (name.word64(at: name.count - 8) | 0x2020_2020_2020_2020)
        } else if name.count >= 4 {
            let low = UInt64(name.word32(at: 0) | 0x2020_2020)
            word = word &+ (low | UInt64(name.word32(at: name.count - 4) | 0x2020_2020) << 32)
        } else if name.count > 0 {
            let ends = UInt64(name[0] | 0x20) | UInt64(name[name.count - 1] | 0x20) << 16
            word = word &+ (ends | UInt64(name[name.count >> 1] | 0x20) << 8)
        }
        return Int(truncatingIfNeeded: (word &* 0x9E37_79B9_7F4A_7C15) >> 53)
    }

    /// Looks up a command, ignoring case.
    @inline(__always)
    public func find(_ name: ByteView) -> CommandSpec.Reference? {
        var slot = Self.slot(name)
        while true {
            let position = Int(slots[slot])
            if position < 0 { return nil }
            let row = commands.baseAddress.unsafelyUnwrapped + position
            if name.equalsIgnoringCase(ByteView(row.pointee.name)) { return row }
            slot = (slot + 1) & (Self.slotCount - 1)
        }
    }

    /// The row of the call's subcommand, or of its command if it has none. Nil for an unknown command or subcommand.
    @inline(__always)
    public func row(of arguments: Arguments) -> CommandSpec.Reference? {
        guard let found = find(arguments[0]) else { return nil }
        return found.pointee.isContainer && arguments.count > 1 ? found.pointee.subcommand(named: arguments[1]) : found
    }

    /// All rows, including subcommands, in the order of `CommandSpec.index`.
    public var allRows: [CommandSpec.Reference] {
        commands.flatMap { row in
            [find(ByteView(row.name))] + row.subcommands.map { row.subcommand(named: ByteView($0.name)) }
        }
        .compactMap { $0 }
    }

    /// The row of the subcommand a call names, or its command's own row.
    public func resolve(_ row: CommandSpec.Reference, _ arguments: Arguments) -> CommandSpec.Reference {
        guard !row.pointee.subcommands.isEmpty, arguments.count > 1 else { return row }
        return row.pointee.subcommand(named: arguments[1]) ?? row
    }
}
