/// Which findings can explain another one. The table only groups what the nodes have found, so a missing row costs an
/// entry in the display, and a wrong one hides a next step until its supposed cause has ended.

struct PossibleCause {
    enum Reach {
        /// The cause concerns a node that the effect concerns too.
        case here
        case anywhere
        case sameKey
    }

    let code: Finding.Code
    var reach = Reach.here
    /// Nil for any subject.
    var subjects: [String]?

    func admits(_ cause: Finding, asCauseOf effect: Finding) -> Bool {
        guard subjects?.contains(cause.subject) != false else { return false }
        if reach == .sameKey { return cause.key != nil && cause.key == effect.key }
        guard cause.isProblem || !effect.isProblem else { return false }
        return reach == .anywhere || cause.concernedNodes.contains(where: effect.concernedNodes.contains)
    }
}

private func here(_ codes: Finding.Code...) -> [PossibleCause] { codes.map { PossibleCause(code: $0) } }

private func anywhere(_ causes: [PossibleCause]) -> [PossibleCause] {
    causes.map { PossibleCause(code: $0.code, reach: .anywhere, subjects: $0.subjects) }
}

private let fullMemory = anywhere(here(.memoryFull) + [PossibleCause(code: .runningOut, subjects: ["memory"])])
private let unwritableFiles = here(.directoryLost, .diskFull, .openFilesExhausted)
private let wrongClocks = here("clock-ahead", "clock-behind")
private let stoppedQueue = [PossibleCause(code: .consumersStopped, reach: .sameKey)]

/// The troubles that make a node fall silent.
private let halts = here(.diskFull, .openFilesExhausted, .diskSlow, .cpuStarved)

/// The troubles of a node that delay its replication, and so look like a bad network.
private let delays =
    halts + here(.commandsSlow, .overloaded, .writesRefused, .notReady) + wrongClocks + [
        PossibleCause(code: .memoryFull, subjects: ["", "peers"]),
        PossibleCause(code: .clientsWaiting, subjects: ["execution", "cpu", "disk"]),
    ]

private let badNetwork = here(.isolated, .networkOfNode, .nodeUnreachable, .linkDown)

/// The reasons for which the others wait for a member.
private let absentMember = anywhere(
    badNetwork + here(.nodeStalled, .replicationLag) + halts + here(.notReady, .catchingUp, .keyspaceSkipped))

extension Finding {
    fileprivate var concernedNodes: [String] {
        if [.nodeUnreachable, .nodeStalled, .healthUnknown, "clock-ahead"].contains(code), !subject.isEmpty {
            return [subject]
        }
        return code.isOfPair ? nodes + [subject] : nodes
    }

    /// Whether this finding of a node can make its links look bad.
    var disturbsLinks: Bool {
        [.isolated, .snapshotFailed, .followingRedis].contains(code)
            || code != "clock-ahead" && delays.contains { $0.code == code && $0.subjects?.contains(subject) != false }
    }

    /// The likeliest first.
    var possibleCauses: [PossibleCause] {
        switch code {
        case .clientsWaiting: causesOfWaits
        case .commandsFailing: causesOfErrors
        case .replicationLag: delays + here(.networkOfNode, .nodeStalled, .catchingUp)
        case .nodeStalled, .healthUnknown: delays + badNetwork
        case .isolated: halts
        case .linkDown: halts + here(.isolated, .networkOfNode)
        case .linkTunnelled, .peerPortClosed: here(.networkOfNode)
        case .notReady: halts + wrongClocks + here(.writesRefused, .isolated, .networkOfNode, .nodeCrashed)
        case .catchingUp: delays + here(.keyspaceSkipped, .networkOfNode, .linkDown, .nodeCrashed)
        case .keysUnavailable: absentMember + anywhere(here(.filesDamaged))
        case .copiesMissing: absentMember + anywhere(here(.filesDamaged, .memoryFull, .keysUnavailable))
        case .memberAwaited, .quotasDenied, .partitionsMoving: absentMember + anywhere(here(.memoryFull))
        case .backupIncomplete: subject == "cluster" ? absentMember : unwritableFiles
        case .snapshotFailed, .auditFailing: unwritableFiles + [PossibleCause(code: .runningOut, subjects: ["disk"])]
        case .filesDamaged: here(.directoryLost)
        case .connectionsRefused: here(.openFilesExhausted)
        case .loginsFailing where subject == "tls": here(.certificateExpiring)
        case .commandsSlow where subject.isEmpty: here(.cpuStarved)
        case .overloaded: here(.commandsSlow)
        case .runningOut: causesOfShortage
        case .bigKey: stoppedQueue + fullMemory + here(.commandsSlow)
        case .hotKey:
            stoppedQueue + [PossibleCause(code: .bigKey, reach: .sameKey)]
                + here(.overloaded, .commandsSlow, .memoryFull, .commandsFailing, .clientStuck)
        case .settingsDiffer where subject == "maxmemory" && !isProblem: fullMemory + anywhere(here(.cacheThrashing))
        default: []
        }
    }

    /// The subject is the `WaitCause`.
    private var causesOfWaits: [PossibleCause] {
        switch subject {
        case "pause", "other-server": []
        case "disk": halts + here(.memoryFull)
        case "held": here(.clientStuck, .moveUnfinished)
        case "throttle", "quorum", "other-node": absentMember + anywhere(here(.keysUnavailable, .commandsSlow))
        default: here(.cpuStarved, .commandsSlow, .overloaded, .diskSlow)
        }
    }

    /// The subject is the code of the error. It is empty for a script, and in the reports of release 0.12.
    private var causesOfErrors: [PossibleCause] {
        let gates = here(.writesRefused, .followingRedis, .diskFull, .openFilesExhausted)
        return switch subject {
        case "OOM": anywhere(here(.memoryFull))
        case "MISCONF", "READONLY": gates + here(.moveUnfinished)
        case "BUSY": here(.commandsSlow)
        case "NOAUTH": here(.loginsFailing)
        case "NOQUORUM", "UNCERTAIN", "CLUSTERDOWN", "TRYAGAIN": anywhere(here(.keysUnavailable)) + absentMember
        case "": here(.memoryFull) + gates + here(.keysUnavailable)
        default: []
        }
    }

    private var causesOfShortage: [PossibleCause] {
        switch subject {
        case "memory", "tier": anywhere(here(.memoryFull)) + stoppedQueue
        case "disk": here(.diskFull)
        default: here(.connectionsRefused, .openFilesExhausted)
        }
    }
}
