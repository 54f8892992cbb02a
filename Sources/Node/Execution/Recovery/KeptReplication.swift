/// The encoding of the replication state in a node's identity file.
///
///     version    u8 6
///     members    the member table as `members` messages, ended by an empty one
///     points     varint count, then replica(2) incarnation(16) position(8) each: a peer's backlog that is durable here
///     places     varint count, then backlog(8) log(8) each: earlier backlog positions and their log positions
///     flags      u8; 1: accepted writes before all peers had confirmed that its replica id was unused; 2: started
///                empty and has not finished loading; 4: booked its quota meters at shutdown
///     known      incarnation(16): the one by which peers know the node; 0: the directory's
///     home       u64: the identity file's location when it was written, see `Disk.home`; 0: unknown
///     cluster    id(16), 0 for none, then the promised node ids, encoded as in an introduction
///     spares     varint count, then replica(2) each
///     floors     see `Floors`
///     holdings   count(1), then node(1) holding each: those of unreachable members
///
/// Empty input means a node without a cluster. Other versions are rejected.
import A2Backlog
import A2Base
import A2PeerWire

/// The cluster that a directory belongs to.
public struct KeptCluster: Equatable, Sendable {
    public var id: ClusterID?
    /// The node's data is incomplete. If `id` is nil as well, the data belongs to a cluster that the node has
    /// abandoned.
    public var isLoading: Bool
    public var promises: [NodeIDHolder]
    /// The replica ids that only this directory may use or give away.
    public var spares: [Replica] = []
    public var floors = Floors()
    public var absentHoldings: [UInt8: Holding] = [:]

    public init(id: ClusterID? = nil, isLoading: Bool = false, promises: [NodeIDHolder] = []) {
        self.id = id
        self.isLoading = isLoading
        self.promises = promises
    }
}

public struct KeptReplication: Equatable, Sendable {
    public var members: [MemberEntry]
    public var resumePoints: [HandshakeFacts.ResumePoint]
    public var places: [LogPlace]
    public var isUnsure: Bool
    public var cluster: KeptCluster
    public var hasBookedMeters = false
    /// The incarnation by which peers know the node; nil if that is the directory's own.
    public var incarnation: UInt128?
    public var home: UInt64

    private static let version: UInt8 = 6
    private static let pointBytes = 26
    private static let placeBytes = 16

    public init(
        members: [MemberEntry] = [], resumePoints: [HandshakeFacts.ResumePoint] = [], places: [LogPlace] = [],
        isUnsure: Bool = false, cluster: KeptCluster = KeptCluster(), incarnation: UInt128? = nil, home: UInt64 = 0
    ) {
        self.home = home
        self.isUnsure = isUnsure
        self.cluster = cluster
        self.incarnation = incarnation
        self.members = members
        self.resumePoints = resumePoints
        self.places = places
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 256)
        bytes.append(Self.version)
        var table = MemberTable()
        table.merge(members)
        for rows in table.changes(since: 0) + [[]] { bytes.append(.members(rows)) }
        bytes.append(varint: resumePoints.count)
        for point in resumePoints {
            bytes.append(littleEndian: point.replica.rawValue)
            bytes.append(littleEndian: point.incarnation)
            bytes.append(littleEndian: point.position)
        }
        bytes.append(varint: places.count)
        for place in places {
            bytes.append(littleEndian: place.backlog)
            bytes.append(littleEndian: place.log)
        }
        bytes.append(UInt8((isUnsure ? 1 : 0) | (cluster.isLoading ? 2 : 0)) | UInt8(hasBookedMeters ? 4 : 0))
        bytes.append(littleEndian: incarnation ?? 0)
        bytes.append(littleEndian: home)
        bytes.append(littleEndian: cluster.id?.rawValue ?? 0)
        bytes.append(holders: cluster.promises)
        bytes.append(cluster.spares)
        cluster.floors.encode(to: &bytes)
        bytes.append(UInt8(cluster.absentHoldings.count))
        for (node, holding) in cluster.absentHoldings.sorted(by: { $0.key < $1.key }) {
            bytes.append(node)
            holding.encode(to: &bytes)
        }
        return bytes.array
    }

    /// Nil for malformed input.
    public init?(_ bytes: [UInt8]) {
        self.init()
        if bytes.isEmpty { return }
        let isRead = bytes.withView { view in
            guard view[0] == Self.version, let rest = readMembers(view.dropFirst(1)) else {
                return false
            }
            var reader = ByteReader(rest)
            guard readPoints(&reader), readPlaces(&reader) else { return false }
            let flags = reader.byte()
            let known = reader.littleEndian(UInt128.self)
            home = reader.littleEndian(UInt64.self)
            isUnsure = flags & 1 != 0
            let id = ClusterID(rawValue: reader.littleEndian(UInt128.self))
            guard let promises = reader.holders() else { return false }
            cluster = KeptCluster(id: id, isLoading: flags & 2 != 0, promises: promises)
            guard let spares = reader.pooledReplicas(), let floors = Floors(&reader) else { return false }
            cluster.spares = spares
            cluster.floors = floors
            for _ in 0..<reader.byte() {
                guard case let node = reader.byte(), let holding = Holding(&reader) else { return false }
                cluster.absentHoldings[node] = holding
            }
            hasBookedMeters = flags & 4 != 0
            incarnation = known == 0 ? nil : known
            return reader.isValid && reader.isAtEnd && flags < 8
        }
        guard isRead else { return nil }
    }

    /// Returns the bytes after the table.
    private mutating func readMembers(_ bytes: ByteView) -> ByteView? {
        var rest = bytes
        while let (message, byteCount, _) = try? LinkMessage.decode(rest, bytesMax: rest.count) {
            guard case .members(let rows) = message else { return nil }
            rest = rest.dropFirst(byteCount)
            if rows.isEmpty { return rest }
            members += rows
        }
        return nil
    }

    private mutating func readPoints(_ reader: inout ByteReader) -> Bool {
        let count = reader.count()
        guard reader.isValid, count <= reader.remaining / Self.pointBytes else { return false }
        for _ in 0..<count {
            let number = reader.littleEndian(UInt16.self)
            guard number < Replica.countMax, number & 0xFF > 0 else { return false }
            resumePoints.append(
                HandshakeFacts.ResumePoint(
                    Replica(rawValue: number), incarnation: reader.littleEndian(UInt128.self),
                    position: reader.littleEndian(UInt64.self)))
        }
        return reader.isValid
    }

    private mutating func readPlaces(_ reader: inout ByteReader) -> Bool {
        let count = reader.count()
        guard reader.isValid, count <= reader.remaining / Self.placeBytes else { return false }
        for _ in 0..<count {
            places.append(
                LogPlace(backlog: reader.littleEndian(UInt64.self), log: reader.littleEndian(UInt64.self)))
        }
        return reader.isValid
    }
}
