/// A key as clients see it, without stamps, for comparison with other systems and for export to them.
import A2Base
import A2CRDT
import A2Keyspace
import A2RDB

public struct VisibleKey {
    public let database: Int
    public let name: ByteView
    public var value: VisibleValue
    public let deadline: Int64?
    /// The deadlines of hash fields that have one.
    public var fieldDeadlines: [[UInt8]: Int64]
    /// Whether the key is a stream whose consumer groups Redis' format cannot hold exactly; see
    /// `GroupHandle.gapEntryCount`.
    public var hasGaps = false

    public init(
        database: Int, name: ByteView, value: VisibleValue, deadline: Int64?, fieldDeadlines: [[UInt8]: Int64] = [:]
    ) {
        self.database = database
        self.name = name
        self.value = value
        self.deadline = deadline
        self.fieldDeadlines = fieldDeadlines
    }

    /// From the value of an `RDBReader`. An element has three parts where the fields of a hash come with deadlines.
    public init(database: Int, name: ByteView, type: ValueType, read: ByteView, partsPerElement: Int, deadline: Int64?)
    {
        guard type != .string else {
            self.init(database: database, name: name, value: .string(read.array), deadline: deadline)
            return
        }
        var parts: [[UInt8]] = []
        var fieldDeadlines: [[UInt8]: Int64] = [:]
        var place = 0
        NameList.forEach(in: read) { part in
            if place < 2 {
                parts.append(part.array)
            } else if let deadline = part.canonicalInteger, deadline > 0 {
                fieldDeadlines[parts[parts.count - 2]] = deadline
            }
            place = place + 1 == partsPerElement ? 0 : place + 1
        }
        self.init(
            database: database, name: name, value: .collection(type, parts), deadline: deadline,
            fieldDeadlines: fieldDeadlines)
    }
}
