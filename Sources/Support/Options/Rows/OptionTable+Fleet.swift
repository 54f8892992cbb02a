/// The options for node keys and backups, and which options a cluster can share.

extension OptionTable {
    static let nodeKeyRows = [
        OptionRow(
            .peerKeyFile, section: "peers", kind: .path, defaultText: "",
            summary: "File with this node's private key, which is created if it is missing. The node keeps the public "
                + "keys of its cluster beside it. Needs peer-secret-file."),
        OptionRow(
            .peerAdmission, section: "peers", kind: .choice(["secret", "invitation"]), defaultText: "secret",
            changeable: true,
            summary: "What a node with an unknown key needs to link: the peer secret, or an invitation by a2 cluster "
                + "add. The latter needs peer-key-file on all nodes."),
    ]

    static let backupRows = [
        OptionRow(
            .backupTo, section: "persistence", kind: .text, defaultText: "", changeable: true,
            summary: "Where this node sends its backups: an absolute path, or s3://BUCKET/PREFIX. See a2-backup(1)."),
        OptionRow(
            .backupEverySeconds, section: "persistence", kind: .integer(1...31_622_400), defaultText: "21600",
            changeable: true, summary: "Seconds between full backups."),
        OptionRow(
            .backupKeepSeconds, section: "persistence", kind: .integer(1...Int(Int32.max)), defaultText: "604800",
            changeable: true, summary: "How far back the backups reach. The last complete one is never deleted."),
        OptionRow(
            .backupLogSeconds, section: "persistence", kind: .integer(1...3600), defaultText: "4", changeable: true,
            summary: "Seconds between two shipments of the log. The loss of all disks loses about this much."),
        OptionRow(
            .backupPublicKey, section: "persistence", kind: .text, defaultText: "", changeable: true,
            summary: "Key that encrypts the backups, as a2 backup key prints it. If empty, they are not encrypted."),
    ]
}

extension OptionRow {
    /// Whether logs and reports omit the value. The public key of the backups is no secret among the nodes, but anyone
    /// who has it can forge a backup.
    public var isRedacted: Bool { isSecret || option == .backupPublicKey }

    /// Whether the value describes one machine, so that it is expected to differ between nodes.
    public var isOfOneNode: Bool {
        let own: [Option] = [
            .nodeID, .name, .region, .bind, .port, .tlsPort, .peerPort, .sentinelPort, .http, .grpc, .peer, .advertise,
            .zone, .weight, .memoryLimit, .skipWrite, .dropKey, .skipKeyspace,
        ]
        return own.contains(option) || kind == .path || section == "source" || name.hasPrefix("cluster-announce")
    }

    /// Why `a2 cluster config set` cannot set the option; nil if it can.
    public var obstacleToSharing: String? {
        if isSecret { return "it is a secret; see a2 cluster rotate" }
        if isOfOneNode { return "it describes one node; use CONFIG SET or that node's file" }
        return isChangeable ? nil : "it cannot change while a node runs; set it in each node's file"
    }
}
