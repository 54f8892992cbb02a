/// The bytes of the protocol's values, in messages and in files.
///
///     ballot          counter, voter(8); after a hand-over: 0, succession(8) counter, elected voter(8) voter(8)
///     position        index, ballot
///     voter           id(8) node(1) region
///     voter set       fz, zone count, then for each zone: voter count, voters
///     configuration   scope(1) home node(1) pinned owner(1, 0 for none) named nodes, voter set, has next(1) [voter set]
///     entry           ballot, kind(1: barrier, payload, configuration) [bytes or configuration]
///     snapshot mark   position, last index, configuration, byte count
///
/// Numbers without a size are varints. Bytes and text have a length prefix. No node has the id 0, and an empty list of
/// nodes means AUTO.
import A2Base

extension ByteBuffer {
    mutating func append(flag: Bool) { append(UInt8(flag ? 1 : 0)) }

    public mutating func append(counted bytes: [UInt8]) {
        append(varint: bytes.count)
        append(bytes)
    }

    public mutating func append(_ ballot: Ballot) {
        if ballot.succession > 0 {
            append(varint: 0)
            append(littleEndian: UInt64(ballot.succession))
        }
        append(varint: ballot.counter)
        if ballot.succession > 0 { append(littleEndian: ballot.elected.rawValue) }
        append(littleEndian: ballot.voter.rawValue)
    }

    public mutating func append(_ position: LogPosition) {
        append(varint: position.index)
        append(position.ballot)
    }

    mutating func append(_ voter: Voter) {
        append(littleEndian: voter.id.rawValue)
        append(voter.node)
        append(counted: Array(voter.region.utf8))
    }

    mutating func append(_ applicant: Applicant) {
        append(applicant.voter)
        append(flag: applicant.isDurable)
    }

    private mutating func append(_ set: VoterSet) {
        append(varint: set.zoneFailures)
        append(varint: set.zones.count)
        for zone in set.zones {
            append(varint: zone.count)
            for voter in zone { append(voter) }
        }
    }

    mutating func append(_ configuration: Configuration) {
        append([configuration.scope.rawValue, configuration.homeNode, configuration.pinnedOwner ?? 0])
        append(counted: configuration.namedNodes ?? [])
        append(configuration.current)
        append(flag: configuration.next != nil)
        if let next = configuration.next { append(next) }
    }

    public mutating func append(_ item: LogItem) {
        append(item.ballot)
        switch item.content {
        case .barrier: append(UInt8(0))
        case .payload(let bytes):
            append(UInt8(1))
            append(counted: bytes)
        case .configuration(let configuration):
            append(UInt8(2))
            append(configuration)
        }
    }

    public mutating func append(_ mark: SnapshotMark) {
        append(mark.first)
        append(varint: mark.lastIndex)
        append(mark.configuration)
        append(varint: mark.byteCount)
    }
}

/// Readers for the protocol's values. After a failure they return placeholders, and the reader is invalid.
extension ByteReader {
    /// An index, a counter or a size, small enough that arithmetic on it cannot overflow.
    public mutating func boundedNumber() -> Int {
        let value = varint()
        if value < 1 << 60 { return Int(value) }
        fail()
        return 0
    }

    mutating func flag() -> Bool {
        let value = byte()
        if value > 1 { fail() }
        return value == 1
    }

    mutating func voterID() -> VoterID { VoterID(rawValue: littleEndian(UInt64.self)) }

    public mutating func ballot() -> Ballot {
        let head = Ballot(counter: boundedNumber(), voter: voterID())
        guard head.counter == 0, head != .zero else { return head }
        var ballot = Ballot(counter: boundedNumber(), voter: voterID())
        if head.voter.rawValue < 1 << 60 { ballot.succession = Int(head.voter.rawValue) } else { fail() }
        ballot.voter = voterID()
        return ballot
    }

    public mutating func position() -> LogPosition { LogPosition(index: boundedNumber(), ballot: ballot()) }

    /// Text that may be logged or shown to a client.
    mutating func printableText() -> String {
        let bytes = lengthPrefixed()
        if bytes.count > 1024 || bytes.raw.contains(where: { $0 < 0x20 || $0 == 0x7F }) { fail() }
        return isValid ? bytes.string : ""
    }

    mutating func voter() -> Voter {
        let voter = Voter(id: voterID(), node: byte(), region: printableText())
        if voter.node == 0 { fail() }
        return voter
    }

    mutating func applicant() -> Applicant { Applicant(voter: voter(), isDurable: flag()) }

    /// Stops at the first failure, so a false count allocates nothing.
    mutating func list<Element>(_ element: (inout ByteReader) -> Element) -> [Element] {
        var elements: [Element] = []
        for _ in 0..<count() where isValid { elements.append(element(&self)) }
        return elements
    }

    private mutating func voterSet() -> VoterSet {
        let zoneFailures = boundedNumber()
        let zones = list { $0.list { $0.voter() } }
        let voters = zones.flatMap { $0 }
        guard zoneFailures < zones.count, !zones.contains(where: \.isEmpty), voters.count <= VoterChoice.votersMax,
            Set(voters.map(\.id)).count == voters.count, Set(voters.map(\.region)).count <= VoterChoice.regionsMax
        else {
            fail()
            return VoterSet(zones: [[Voter(id: VoterID(rawValue: 0), node: 0, region: "")]], zoneFailures: 0)
        }
        return VoterSet(zones: zones, zoneFailures: zoneFailures)
    }

    mutating func configuration() -> Configuration {
        let scope = CommitScope(rawValue: byte())
        let founder = byte()
        let pinned = byte()
        let named = lengthPrefixed().array
        if scope == nil { fail() }
        var configuration = Configuration(
            voterSet(), scope: scope ?? .automatic, namedNodes: named.isEmpty ? nil : named, founder: founder)
        configuration.pinnedOwner = pinned == 0 ? nil : pinned
        if flag() { configuration.next = voterSet() }
        return configuration
    }

    public mutating func logItem() -> LogItem {
        let ballot = ballot()
        switch byte() {
        case 0: break
        case 1: return LogItem(ballot: ballot, .payload(lengthPrefixed().array))
        case 2: return LogItem(ballot: ballot, .configuration(configuration()))
        default: fail()
        }
        return LogItem(ballot: ballot, .barrier)
    }

    public mutating func snapshotMark() -> SnapshotMark {
        SnapshotMark(
            first: position(), lastIndex: boundedNumber(), configuration: configuration(), byteCount: boundedNumber())
    }
}

extension Configuration {
    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        bytes.append(self)
        return bytes.array
    }

    /// Nil for malformed input.
    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        self = reader.configuration()
        guard reader.isValid, reader.isAtEnd else { return nil }
    }
}

extension Applicant {
    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        bytes.append(self)
        return bytes.array
    }

    /// Nil for malformed input.
    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        self = reader.applicant()
        guard reader.isValid, reader.isAtEnd else { return nil }
    }
}
