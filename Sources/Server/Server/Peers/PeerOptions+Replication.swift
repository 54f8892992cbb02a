/// Derives the replication settings from the options.
import A2Membership
import A2OS
import A2Options
import A2PeerWire

extension PeerOptions {
    /// `advertise` is where others reach this node; see `advertised(listeners:)`.
    func replicationSettings(_ settings: Settings, advertise: PeerAddress) -> ReplicationSettings {
        let words = Entropy.bytes(16)
        let isNumberGiven = settings.integer(.nodeID) > 0
        let isNamedByAddress = !isNumberGiven && settings.text(.name).isEmpty && advertise != .unreachable
        var result = ReplicationSettings(
            nodeNumber: UInt8(max(settings.integer(.nodeID), 1)),
            name: isNamedByAddress ? advertise.description : settings.nodeName, region: settings.text(.region),
            cluster: settings.text(.cluster), incarnation: words.reduce(UInt128(0)) { $0 << 8 | UInt128($1) },
            advertise: advertise, seeds: seeds)
        result.isNodeNumberGiven = isNumberGiven
        result.trust =
            trust
            ?? LinkTrust(
                secretKeys: ([secret] + otherSecrets).map { PeerSecret.key($0, cluster: settings.text(.cluster)) })
        result.demandsEncryption = encrypts
        result.compressesLinks = settings.flag(.peerCompression)
        result.timing.antiEntropyMilliseconds = Int64(repairIntervalSeconds) * 1000
        result.timing.stabilityMilliseconds = Int64(stabilityTimeoutSeconds) * 1000
        result.timing.quotaIsolationMilliseconds = Int64(settings.integer(.quotaIsolation)) * 1000
        result.readableLevel = .ofThisProcess
        result.placement = PlacementOptions(settings)
        result.timing.replaceAfterMilliseconds = settings.replaceAfterMilliseconds
        // Frames may take only half of a link's buffer, so that a link full of frames is still read.
        result.bounds.linkOutputBytesMax = bufferBytes / 2
        return result
    }
}

extension PlacementOptions {
    init(_ settings: Settings) {
        self.init(copies: settings.copies, zone: settings.text(.zone), weight: UInt16(settings.integer(.weight)))
    }
}

extension Settings {
    var demandsInvitation: Bool { text(.peerAdmission) == "invitation" }
    var replaceAfterMilliseconds: Int64 { Int64(integer(.replaceAfter)) * 1000 }
}

extension FormatLevel {
    /// For tests of upgrades, A2TEST_NEXT_RELEASE is added to the level. Only a debug build has a higher one.
    static var ofThisProcess: FormatLevel {
        guard let steps = Environment.all["A2TEST_NEXT_RELEASE"].flatMap({ Int8($0) }) else { return .released }
        return min(FormatLevel(rawValue: Int(released.rawValue) + Int(steps)) ?? .released, .newest)
    }
}
