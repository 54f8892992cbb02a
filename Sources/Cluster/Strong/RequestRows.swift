/// The last request of each request slot that may have written, and its outcome. Rows are part of the replicated state,
/// so that a retry finds its outcome on any owner and never runs twice.
///
///     row = slotKey(8) number(8) outcome      the outcome is counted, and empty once it is forgotten
import A2Base
import A2NodeState

struct RequestRows {
    struct Row {
        let number: UInt64
        var outcome: [UInt8]
        let time: KeyspaceTime

        func write(_ slotKey: UInt64, to bytes: inout ByteBuffer) {
            bytes.append(littleEndian: slotKey)
            bytes.append(littleEndian: number)
            bytes.appendCounted(outcome)
        }
    }

    private var rows: [UInt64: Row] = [:]
    private var aged = KeyspaceTime(milliseconds: 0)
    private var outcomeBytes = 0

    /// How long a row keeps its outcome, in the log's time. This is longer than an origin retries.
    static let keptMilliseconds: Int64 = 60_000
    /// An outcome larger than this is freed early, when its origin acknowledges having received it.
    static let smallOutcomeBytesMax = 1024
    /// The memory overhead of a row: a slot of the dictionary and the header of an array.
    private static let bytesPerRow = 96

    var footprintBytes: Int { outcomeBytes + rows.count * Self.bytesPerRow }

    /// Whether the outcomes take so much memory that the log's time should advance for `age`.
    func awaitsAging(at now: KeyspaceTime) -> Bool {
        outcomeBytes > 1 << 16 && now - aged >= Self.keptMilliseconds / 4
    }

    subscript(slotKey: UInt64) -> Row? {
        get { rows[slotKey] }
        set {
            outcomeBytes +=
                (newValue?.outcome.count ?? 0) - (exchange(&rows[slotKey], with: newValue)?.outcome.count ?? 0)
        }
    }

    /// Stores all rows in `bytes`, dated `time`. Returns false if the input is malformed.
    mutating func read(_ bytes: ByteView, at time: KeyspaceTime) -> Bool {
        var reader = ByteReader(bytes)
        while !reader.isAtEnd {
            let slotKey = reader.littleEndian(UInt64.self)
            let number = reader.littleEndian(UInt64.self)
            self[slotKey] = Row(
                number: number, outcome: reader.lengthPrefixed().array, time: time)
        }
        return reader.isValid
    }

    var encoded: [UInt8] {
        var bytes = ByteBuffer()
        for (slotKey, row) in rows.sorted(by: { $0.key < $1.key }) { row.write(slotKey, to: &bytes) }
        return bytes.array
    }

    /// Frees the outcomes of old rows. Their numbers stay, so that a delayed duplicate is still recognized.
    mutating func age(at now: KeyspaceTime) {
        guard now - aged >= Self.keptMilliseconds / 4 else { return }
        aged = now
        for index in rows.values.indices where now - rows.values[index].time > Self.keptMilliseconds {
            outcomeBytes -= exchange(&rows.values[index].outcome, with: []).count
        }
    }
}
