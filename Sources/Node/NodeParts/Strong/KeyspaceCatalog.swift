/// The cluster's strong keyspaces, stored as one replicated hash next to the users.
///
///     field                     value                                      writer
///     id(8) wish                creator(1) definition                      the creator
///     id(8) vote node(1)        see `KeyspaceVote`                         that node
///     id(8) open                the first voters                           the creator
///     id(8) heard node(1)       nothing                                    that node
///     id(8) dropped             nothing, or 1 after a RECOVER              any node
///     id(8) orphaned node(1)    nothing                                    that node
///     id(8) release node(1)     see `ConversionOrder`                      that node
///     id(8) outcome node(1)     see `ConversionOutcome`                    that node
///     id(8) restored            nothing                                    the restore into a new cluster
///
/// No field but `dropped` has two writers, so the merge of the hash decides nothing. `dropped` wins over the others
/// and is never removed, so that a node which was away deletes its folder too.
import A2Base
import A2Consensus

public enum KeyspaceVote: Equatable, Sendable {
    /// The node has no keys under the prefix, and will agree to no overlapping wish. It votes once this pledge is on
    /// its disk.
    case pledged
    /// `members` are those that the node knew. They have to vote too.
    case yes(applicant: [UInt8], members: [UInt8])
    case no(reason: String)
    /// An overlapping wish with a lower id goes first.
    case outranked

    public var isRefusal: Bool {
        switch self {
        case .pledged, .yes: false
        case .no, .outranked: true
        }
    }

    public var encoded: [UInt8] {
        switch self {
        case .pledged: [0]
        case .yes(let applicant, let members): [1, UInt8(members.count)] + members + applicant
        case .no(let reason): [2] + reason.utf8
        case .outranked: [3]
        }
    }

    init(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        switch reader.byte() {
        case 0: self = .pledged
        case 1:
            let members = reader.view(Int(reader.byte())).array
            self = .yes(applicant: reader.view(reader.remaining).array, members: members)
        case 3: self = .outranked
        default: self = .no(reason: reader.view(reader.remaining).string)
        }
    }
}

public struct KeyspaceCatalog: Equatable, Sendable {
    public enum Field: UInt8 {
        case wish, vote, open, heard, dropped, orphaned, release, outcome, restored

        public func name(of id: KeyspaceID, node: UInt8 = 0) -> [UInt8] {
            var bytes = ByteBuffer(capacity: 16)
            bytes.append(littleEndian: id.rawValue)
            bytes.append([rawValue, node])
            return bytes.array
        }
    }

    public struct Entry: Equatable, Sendable {
        public let id: KeyspaceID
        /// Nil until the wish has arrived, and after the cleanup that follows a drop.
        public var definition: KeyspaceDefinition?
        public var creator: UInt8 = 0
        public var votes: [UInt8: KeyspaceVote] = [:]
        public var firstVoters: Configuration?
        public var heardBy: Set<UInt8> = []
        /// The nodes that found the keyspace still unopened after its creator had ceased to be a member.
        public var orphanedBy: Set<UInt8> = []
        public var release: ConversionOrder?
        public var outcomes: [UInt8: ConversionOutcome] = [:]
        public var isDropped = false
        /// A recovery has dropped this keyspace, so its voters may have acknowledged writes that the new keyspace
        /// lacks.
        public var isSuperseded = false
        /// The keyspace's voters belong to another cluster, so the node recovers the keyspace without an operator.
        public var isRestored = false
        /// The names of all fields of this entry in the stored hash, except the field `dropped`.
        public var fieldNames: [[UInt8]] = []

        /// The sum of the hashes of its fields.
        fileprivate var fingerprint: UInt64 = 0

        fileprivate init(id: KeyspaceID) { self.id = id }

        public var isOpen: Bool { !isDropped && definition != nil && firstVoters != nil }

        /// The keyspace serves, or may still come to serve.
        public var isLive: Bool {
            isOpen ? !isReturned : !isDropped && definition != nil && !votes.values.contains(where: \.isRefusal)
        }
    }

    public static var key: ByteView { ByteView("{a2}keyspaces") }

    /// Ascending by id.
    public private(set) var entries: [Entry] = []

    public init() {}

    public subscript(id: KeyspaceID) -> Entry? {
        let index = place(of: id)
        return index < entries.count && entries[index].id == id ? entries[index] : nil
    }

    private func place(of id: KeyspaceID) -> Int { entries.countLeading { $0.id < id } }

    private static func id(of field: ByteView) -> KeyspaceID? {
        field.count == 10 && Field(rawValue: field[8]) != nil
            ? KeyspaceID(rawValue: field.word64(at: 0).littleEndian) : nil
    }

    private static func fingerprint(field: ByteView, value: ByteView) -> UInt64 {
        keyHash(value, seed: keyHash(field, seed: 1))
    }

    /// Updates the catalog to match the stored hash, whose fields `forEachField` visits. Only the entries that have
    /// changed are decoded again.
    public mutating func reread(_ forEachField: ((_ field: ByteView, _ value: ByteView) -> Void) -> Void) {
        var changed = [KeyspaceID: UInt64](minimumCapacity: entries.count + 1)
        forEachField { field, value in
            if let id = Self.id(of: field) { changed[id, default: 0] &+= Self.fingerprint(field: field, value: value) }
        }
        entries.removeAll { changed[$0.id] != $0.fingerprint }
        for entry in entries { changed[entry.id] = nil }
        if changed.isEmpty { return }
        forEachField { field, value in
            if let id = Self.id(of: field), changed[id] != nil { add(field: field, value: value) }
        }
    }

    /// Decodes one field of the stored hash into its entry. A field of an unknown kind, from a later version, is
    /// ignored.
    public mutating func add(field: ByteView, value: ByteView) {
        guard let id = Self.id(of: field), let kind = Field(rawValue: field[8]) else { return }
        let index = place(of: id)
        if index == entries.count || entries[index].id != id { entries.insert(Entry(id: id), at: index) }
        entries[index].fingerprint &+= Self.fingerprint(field: field, value: value)
        switch kind {
        case .wish where !value.isEmpty:
            entries[index].creator = value[0]
            entries[index].definition = KeyspaceDefinition(decoding: value.dropFirst(1))
        case .wish: break
        case .vote: entries[index].votes[field[9]] = KeyspaceVote(decoding: value)
        case .open: entries[index].firstVoters = Configuration(decoding: value)
        case .heard: entries[index].heardBy.insert(field[9])
        case .orphaned: entries[index].orphanedBy.insert(field[9])
        case .release:
            var reader = ByteReader(value)
            let order = ConversionOrder(reading: &reader)
            if order.attempt > (entries[index].release?.attempt ?? 0) { entries[index].release = order }
        case .outcome: entries[index].outcomes[field[9]] = ConversionOutcome(decoding: value)
        case .restored: entries[index].isRestored = true
        case .dropped:
            entries[index].isDropped = true
            entries[index].isSuperseded = !value.isEmpty
            return
        }
        entries[index].fieldNames.append(field.array)
        entries[index].fieldNames.sort { $0.lexicographicallyPrecedes($1) }
    }
}
