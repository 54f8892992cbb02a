/// The replies of the Sentinel port about the cluster: the SENTINEL command, INFO and ROLE.
///
/// Each node is a Sentinel. The master has no replicas, because every node accepts writes and none is ever promoted.
import A2Base
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP

public struct SentinelReport {
    private let settings: Settings
    private let view: SentinelView
    private let isEncrypted: Bool

    public init(_ node: Node, _ session: borrowing Session) {
        settings = node.settings
        isEncrypted = session.isEncrypted
        view = SentinelView(node, localAddress: session.localAddress)
    }

    private var name: String { settings.text(.sentinelName) }

    /// The other Sentinels of this region. Those of other regions are left out, because they name another master.
    private var otherSentinels: [SentinelView.Member] {
        view.members.dropFirst().filter { $0.isInRegion && $0.entrance.sentinelPort != 0 }
    }

    private func port(of member: SentinelView.Member) -> UInt16 {
        let plain = member.entrance.port
        let encrypted = member.entrance.tlsPort
        return plain == 0 || isEncrypted && encrypted != 0 ? encrypted : plain
    }

    public func answer(_ arguments: Arguments, _ reply: inout ReplyWriter) throws(CommandError) {
        let subcommand = arguments[1].string.lowercased()
        let isKnownName = arguments.count == 3 && arguments[2].string == name
        switch (subcommand, arguments.count) {
        case ("masters", 2):
            reply.array(1)
            writeMaster(&reply)
        case ("myid", 2): reply.bulk(settings.publicID(ofNode: view.members[0].number))
        case ("help", 2):
            reply.array(Self.help.count)
            for line in Self.help { reply.simple(line) }
        case ("get-master-addr-by-name", 3), ("get-primary-addr-by-name", 3):
            guard isKnownName, let named = view.named else { return reply.nullArray() }
            reply.array(2)
            reply.bulk(named.entrance.host)
            reply.bulk(Int64(port(of: named)))
        case ("master", 3), ("replicas", 3), ("slaves", 3), ("sentinels", 3), ("ckquorum", 3):
            guard isKnownName else { throw .fixed("ERR No such master with that name") }
            try answer(aboutMaster: subcommand, &reply)
        case ("failover", _), ("monitor", _), ("remove", _), ("reset", _), ("set", _), ("config", _):
            throw .fixed("ERR a2 names the node that has been ready longest: stop that node to move its clients")
        default:
            throw .quoting(
                "ERR unknown subcommand or wrong number of arguments for '", arguments[1], "'. Try SENTINEL HELP.")
        }
    }

    private static let help: [StaticString] = [
        "SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "GET-MASTER-ADDR-BY-NAME name", "    Replies with the host and port of the node that clients should use.",
        "MASTER name, MASTERS", "    Describes that node.",
        "REPLICAS name, SLAVES name", "    Replies with an empty list, because every node accepts writes.",
        "SENTINELS name", "    Describes the Sentinel ports of the other reachable nodes in this region.",
        "CKQUORUM name", "    Fails if no node is ready for clients.",
        "MYID", "    Replies with the ID of this node.",
    ]

    private func answer(aboutMaster subcommand: String, _ reply: inout ReplyWriter) throws(CommandError) {
        switch subcommand {
        case "master": writeMaster(&reply)
        case "ckquorum":
            guard view.named != nil else { throw .fixed("NOQUORUM No node is ready for clients") }
            "OK \(otherSentinels.count + 1) usable Sentinels. A failover needs no quorum".withBytes { reply.simple($0) }
        case "sentinels":
            reply.array(otherSentinels.count)
            for member in otherSentinels {
                let id = settings.publicID(ofNode: member.number)
                write(member, as: id, port: member.entrance.sentinelPort, flags: "sentinel", [:], &reply)
            }
        default: reply.array(0)
        }
    }

    private func writeMaster(_ reply: inout ReplyWriter) {
        let member = view.named ?? view.members[0]
        write(
            member, as: name, port: port(of: member), flags: view.named == nil ? "s_down,o_down,master" : "master",
            [
                "role-reported": "master", "config-epoch": "\(member.entrance.readyUnixMilliseconds)",
                "num-slaves": "0", "num-other-sentinels": "\(otherSentinels.count)", "quorum": "1",
            ], &reply)
    }

    /// Some clients read the first five fields by position.
    private func write(
        _ member: SentinelView.Member, as name: String, port: UInt16, flags: String,
        _ more: KeyValuePairs<String, String>, _ reply: inout ReplyWriter
    ) {
        let fields: KeyValuePairs = [
            "name": name, "ip": member.entrance.host, "port": "\(port)",
            "runid": settings.publicID(ofNode: member.number), "flags": flags,
            "down-after-milliseconds": "\(ClusterReport.Peer.silentMillisecondsMax)",
        ]
        reply.map(fields.count + more.count)
        for (field, value) in Array(fields) + Array(more) {
            reply.bulk(field)
            reply.bulk(value)
        }
    }

    public func writeInfo(_ reply: inout ReplyWriter) {
        let own = view.members[0]
        let member = view.named ?? view.members[0]
        let lines = [
            "# Server", "redis_version:\(Version.redisLevel)", "redis_mode:sentinel",
            "run_id:\(settings.publicID(ofNode: own.number))", "tcp_port:\(own.entrance.sentinelPort)", "",
            "# Sentinel", "sentinel_masters:1", "sentinel_tilt:0", "sentinel_running_scripts:0",
            "sentinel_scripts_queue_length:0",
            "master0:name=\(name),status=\(view.named == nil ? "odown" : "ok"),"
                + "address=\(member.entrance.host):\(port(of: member)),slaves=0,sentinels=\(otherSentinels.count + 1)",
        ]
        lines.map { $0 + "\r\n" }.joined().withBytes { reply.verbatim("txt", $0) }
    }

    public func writeRole(_ reply: inout ReplyWriter) {
        reply.array(2)
        reply.bulk("sentinel")
        reply.array(1)
        reply.bulk(name)
    }

    public func describeSwitch(from former: SentinelView.Member, to named: SentinelView.Member) -> String {
        "\(name) \(former.entrance.host) \(port(of: former)) \(named.entrance.host) \(port(of: named))"
    }
}
