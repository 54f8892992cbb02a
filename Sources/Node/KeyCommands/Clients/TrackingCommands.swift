/// Handlers of CLIENT TRACKING and related subcommands. Their rows are defined with CLIENT.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

@Sendable
func clientTracking(_ call: inout Invocation) throws(CommandError) {
    var (wanted, modes) = try readOptions(call)
    if call.arguments.isWord(2, "off") {
        call.node.listeners.tracking.set(nil, of: call.sessionPointer)
        return call.reply.ok()
    }
    guard call.arguments.isWord(2, "on") else { throw .syntax }
    let present = call.session.tracking
    let broadcasts = modes.contains(.broadcast)
    // With BCAST, a client whose login is not verified yet would learn the names of the keys that the node loads.
    if broadcasts, call.session.isOnProbation { throw .loading }
    if !broadcasts, !wanted.prefixes.isEmpty { throw .fixed("ERR PREFIX option requires BCAST mode to be enabled") }
    if let present, (present.mode == .broadcast) != broadcasts {
        throw .fixed(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode."
        )
    }
    if modes.count > 1 {
        throw broadcasts
            ? .fixed("ERR OPTIN and OPTOUT are not compatible with BCAST")
            : .fixed("ERR You can't use both OPTIN and OPTOUT")
    }
    wanted.mode = modes.first ?? .everyRead
    if let present, modes.union([present.mode]) == [.optIn, .optOut] {
        throw .fixed(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode."
        )
    }
    try checkOverlap(wanted.prefixes, present?.prefixes ?? [])
    if broadcasts, wanted.prefixes.isEmpty { wanted.prefixes = [[]] }
    wanted.prefixes = Set(wanted.prefixes + (present?.prefixes ?? [])).sorted { $0.lexicographicallyPrecedes($1) }
    call.node.listeners.tracking.set(wanted, of: call.sessionPointer)
    call.reply.ok()
}

private func readOptions(_ call: borrowing Invocation) throws(CommandError) -> (Tracking, Set<Tracking.Mode>) {
    var wanted = Tracking()
    var modes = Set<Tracking.Mode>()
    var index = 3
    while index < call.arguments.count {
        index += 1
        switch call.arguments[index - 1].string.lowercased() {
        case "redirect" where index < call.arguments.count:
            if wanted.redirect != nil { throw .fixed("ERR A client can only redirect to a single other client") }
            let client = UInt64(clamping: try call.arguments.integer(index))
            guard call.node.listeners.tracking.addresses.withLock({ $0[client] != nil }) else {
                throw .fixed("ERR The client ID you want redirect to does not exist")
            }
            wanted.redirect = client
            index += 1
        case "prefix" where index < call.arguments.count:
            wanted.prefixes.append(call.arguments[index].array)
            index += 1
        case "bcast": modes.insert(.broadcast)
        case "optin": modes.insert(.optIn)
        case "optout": modes.insert(.optOut)
        case "noloop": wanted.skipsOwnWrites = true
        default: throw .syntax
        }
    }
    return (wanted, modes)
}

private func checkOverlap(_ prefixes: [[UInt8]], _ present: [[UInt8]]) throws(CommandError) {
    for (index, prefix) in prefixes.enumerated() {
        for (others, origin) in [(present[...], "an existing"), (prefixes[(index + 1)...], "another provided")] {
            guard let other = others.first(where: { $0.starts(with: prefix) || prefix.starts(with: $0) }) else {
                continue
            }
            throw .built(
                "ERR Prefix '\(prefix.withView { $0.string })' overlaps with \(origin) prefix "
                    + "'\(other.withView { $0.string })'. Prefixes for a single client must not overlap.")
        }
    }
}

@Sendable
func clientCaching(_ call: inout Invocation) throws(CommandError) {
    guard let mode = call.session.tracking?.mode else {
        throw .fixed(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
        )
    }
    if call.arguments.isWord(2, "yes") {
        guard mode == .optIn else {
            throw .fixed("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
        }
    } else {
        guard call.arguments.isWord(2, "no") else { throw .syntax }
        guard mode == .optOut else {
            throw .fixed("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
        }
    }
    call.session.tracking?.hasException = true
    call.reply.ok()
}

@Sendable
func clientGetRedir(_ call: inout Invocation) throws(CommandError) { call.reply.integer(call.session.redirection) }

@Sendable
func clientTrackingInfo(_ call: inout Invocation) throws(CommandError) {
    let tracking = call.session.tracking ?? Tracking()
    var flags = [call.session.tracking == nil ? "off" : "on"]
    switch tracking.mode {
    case .everyRead: break
    case .broadcast: flags += ["bcast"]
    case .optIn: flags += tracking.hasException ? ["optin", "caching-yes"] : ["optin"]
    case .optOut: flags += tracking.hasException ? ["optout", "caching-no"] : ["optout"]
    }
    if tracking.skipsOwnWrites { flags += ["noloop"] }
    if tracking.isRedirectBroken { flags += ["broken_redirect"] }
    call.reply.map(3)
    call.reply.bulk("flags")
    call.reply.set(flags.count)
    for flag in flags { call.reply.bulk(flag) }
    call.reply.bulk("redirect")
    call.reply.integer(call.session.redirection)
    call.reply.bulk("prefixes")
    call.reply.array(tracking.prefixes.count)
    for prefix in tracking.prefixes { call.reply.bulk(bytes: prefix) }
}
