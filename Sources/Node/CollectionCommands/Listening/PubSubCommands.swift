/// Pub/sub commands. Each event loop keeps its connections' subscriptions. A message is sent after its command commits.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP

private let always: CommandFlags = [.pubsub, .loading, .stale]

let pubSubCommands: [Command] = [
    subscription(
        "SUBSCRIBE", kind: .channel, arguments: "channel [channel ...]",
        summary: "Delivers to this connection the messages that any node publishes on the named channels."),
    subscription(
        "PSUBSCRIBE", kind: .pattern, arguments: "pattern [pattern ...]",
        summary: "Delivers to this connection the messages of every channel whose name fits one of the glob patterns."),
    subscription(
        "SSUBSCRIBE", kind: .shardChannel, arguments: "shardchannel [shardchannel ...]",
        summary:
            "Delivers to this connection the messages that SPUBLISH sends on the named shard channels, from any node."),
    subscription(
        "UNSUBSCRIBE", kind: .channel, begins: false, arguments: "[channel [channel ...]]",
        summary: "Ends this connection's subscriptions to the named channels, or to all channels if none is named."),
    subscription(
        "PUNSUBSCRIBE", kind: .pattern, begins: false, arguments: "[pattern [pattern ...]]",
        summary: "Ends this connection's subscriptions to the named patterns, or to all patterns if none is named."),
    subscription(
        "SUNSUBSCRIBE", kind: .shardChannel, begins: false, arguments: "[shardchannel [shardchannel ...]]",
        summary: "Ends this connection's subscriptions to the named shard channels, or to all of them if none is named."
    ),
    publishing(
        "PUBLISH", kind: .channel, arguments: "channel message",
        summary:
            "Sends a message to a channel's subscribers on all nodes. Replies with the number of local receivers plus the peers that have any."
    ),
    publishing(
        "SPUBLISH", kind: .shardChannel, arguments: "shardchannel message",
        summary:
            "Works like PUBLISH for the subscribers of SSUBSCRIBE. Shard channels have their own namespace, and patterns do not apply."
    ),
    Command(
        name: "PUBSUB", arity: -2, summary: "Groups the subcommands that show the subscriptions on this node.",
        since: "2.8.0", group: "pubsub",
        complexity: "See each subcommand.",
        subcommands: [
            listing(
                "CHANNELS", .channel,
                "Lists the channels that have a subscriber on this node, optionally filtered by a pattern."),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "6.2.0", group: "pubsub"
            ) { call in call.replyHelpFromRows() },
            Command(
                name: "NUMPAT", arity: 2, impact: .reads, flags: always,
                summary: "Reports how many different patterns this node's clients subscribe to.",
                since: "2.8.0", group: "pubsub", complexity: "O(N) for N patterns."
            ) { call in call.reply.integer(call.node.listeners.channels.topics(.pattern).count) },
            counting("NUMSUB", .channel, "Reports how many of this node's clients subscribe to each named channel."),
            listing("SHARDCHANNELS", .shardChannel, "Works like CHANNELS for the subscriptions of SSUBSCRIBE."),
            counting("SHARDNUMSUB", .shardChannel, "Works like NUMSUB for the subscriptions of SSUBSCRIBE."),
        ]),
]

private func subscription(
    _ name: StaticString, kind: Topic.Kind, begins: Bool = true, arguments: StaticString, summary: StaticString
) -> Command {
    Command(
        name: name, arity: begins ? -2 : -1, impact: .reads, flags: always.union([.noScript, .subscribes]),
        arguments: arguments,
        summary: summary, since: kind == .shardChannel ? "7.0.0" : "2.0.0", group: "pubsub",
        complexity: "O(1) per channel or pattern.",
        conflict: begins
            ? "receives messages from all regions, but may miss those published within the replication lag of this call"
            : ""
    ) { (call) throws(CommandError) in
        for index in 1..<call.arguments.count where kind == .pattern && begins { _ = try call.arguments.pattern(index) }
        call.effect = .host(
            .subscribe(
                SubscriptionRequest(
                    kind: kind, begins: begins, names: call.arguments.dropFirst(1).words, word: call.commandName)))
    }
}

private func publishing(
    _ name: StaticString, kind: Topic.Kind, arguments: StaticString, summary: StaticString
) -> Command {
    Command(
        name: name, arity: 3, impact: .writes, flags: always.union([.fast, .mayReplicate]), reach: .anyNode,
        arguments: arguments,
        summary: summary,
        since: kind == .shardChannel ? "7.0.0" : "2.0.0", group: "pubsub",
        complexity: "O(S + P) for S receivers and P subscribed patterns.",
        conflict:
            "delivered to all regions at most once, after this node's earlier writes; each peer counts as one receiver"
    ) { call in
        let channel = Topic(kind, call.arguments[1].array)
        let count =
            call.node.listeners.channels.receiverCount(of: channel)
            + call.node.listeners.interest.peerCount(listeningTo: channel)
        call.reply.integer(count)
        guard count > 0 || call.isInTransaction else { return }
        call.announce(
            .message(channel: channel.name, payload: call.arguments[2].array, isSharded: kind == .shardChannel))
    }
}

private func listing(_ name: StaticString, _ kind: Topic.Kind, _ summary: StaticString) -> Command {
    Command(
        name: name, arity: -2, impact: .reads, flags: always, arguments: "[pattern]", summary: summary,
        since: kind == .shardChannel ? "7.0.0" : "2.8.0", group: "pubsub",
        complexity: "O(N log N) for N channels with subscribers.", conflict: "covers only this node"
    ) { (call) throws(CommandError) in
        guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
        let pattern = GlobPattern(call.arguments.count == 3 ? try call.arguments.pattern(2) : ByteView("*"))
        let found = call.node.listeners.channels.topics(kind).filter { $0.name.withView { pattern.matchesName($0) } }
            .sorted()
        call.reply.array(found.count)
        for channel in found { call.reply.bulk(bytes: channel.name) }
    }
}

private func counting(_ name: StaticString, _ kind: Topic.Kind, _ summary: StaticString) -> Command {
    Command(
        name: name, arity: -2, impact: .reads, flags: always, arguments: "[channel [channel ...]]", summary: summary,
        since: kind == .shardChannel ? "7.0.0" : "2.8.0", group: "pubsub",
        complexity: "O(1) per channel.", conflict: "covers only this node"
    ) { call in
        call.reply.array(2 * (call.arguments.count - 2))
        for name in call.arguments.dropFirst(2).words {
            call.reply.bulk(bytes: name)
            call.reply.integer(call.node.listeners.channels.subscriberCount(of: Topic(kind, name)))
        }
    }
}
