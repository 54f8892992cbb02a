/// Publish and subscribe. A connection's loop keeps its subscriptions; a message leaves when its command has committed.
import Base
import Engine
import RESP
import Replication

private let always: CommandFlags = [.pubsub, .loading, .stale]

let pubSubCommands: [Command] = [
    subscription("SUBSCRIBE", .channel, "channel [channel ...]", "Listens for messages published to channels."),
    subscription(
        "PSUBSCRIBE", .pattern, "pattern [pattern ...]",
        "Listens for messages published to channels that match one or more patterns."),
    subscription(
        "SSUBSCRIBE", .shardChannel, "shardchannel [shardchannel ...]",
        "Listens for messages published to shard channels."),
    subscription(
        "UNSUBSCRIBE", .channel, begins: false, "[channel [channel ...]]",
        "Stops listening to messages posted to channels."),
    subscription(
        "PUNSUBSCRIBE", .pattern, begins: false, "[pattern [pattern ...]]",
        "Stops listening to messages published to channels that match one or more patterns."),
    subscription(
        "SUNSUBSCRIBE", .shardChannel, begins: false, "[shardchannel [shardchannel ...]]",
        "Stops listening to messages posted to shard channels."),
    publishing("PUBLISH", .channel, "channel message", "Posts a message to a channel."),
    publishing("SPUBLISH", .shardChannel, "shardchannel message", "Posts a message to a shard channel."),
    Command(
        name: "PUBSUB", arity: -2, summary: "A container for Pub/Sub commands.", since: "2.8.0", group: "pubsub",
        complexity: "Depends on subcommand.",
        subcommands: [
            listing("CHANNELS", .channel, "Returns the active channels."),
            Command(
                name: "HELP", arity: 2, flags: [.loading, .stale],
                summary: "Returns helpful text about the different subcommands.", since: "6.2.0", group: "pubsub"
            ) { call in call.replyHelpFromRows() },
            Command(
                name: "NUMPAT", arity: 2, flags: always, summary: "Returns a count of unique pattern subscriptions.",
                since: "2.8.0", group: "pubsub"
            ) { call in call.reply.integer(call.node.channels.topics(.pattern).count) },
            counting("NUMSUB", .channel, "Returns a count of subscribers to channels."),
            listing("SHARDCHANNELS", .shardChannel, "Returns the active shard channels."),
            counting("SHARDNUMSUB", .shardChannel, "Returns the count of subscribers of shard channels."),
        ]),
]

/// SUBSCRIBE, UNSUBSCRIBE and their kin, for the connection's loop.
public struct SubscriptionRequest {
    public let kind: Topic.Kind
    public let begins: Bool
    /// None, where it does not begin: all.
    public let names: [[UInt8]]
    /// What each confirmation starts with.
    public let word: String
}

private func subscription(
    _ name: StaticString, _ kind: Topic.Kind, begins: Bool = true, _ arguments: StaticString, _ summary: StaticString
) -> Command {
    Command(
        name: name, arity: begins ? -2 : -1, flags: always.union([.noScript, .subscribes]), arguments: arguments,
        summary: summary, since: kind == .shardChannel ? "7.0.0" : "2.0.0", group: "pubsub",
        complexity: "O(N) where N is the number of channels or patterns.",
        conflict: begins ? "hears all regions; what another publishes within one lag of this call may be missed" : ""
    ) { call in
        call.effect = .host(
            .subscribe(
                SubscriptionRequest(
                    kind: kind, begins: begins, names: call.arguments.dropFirst(1).words, word: call.commandName)))
    }
}

private func publishing(
    _ name: StaticString, _ kind: Topic.Kind, _ arguments: StaticString, _ summary: StaticString
) -> Command {
    Command(
        name: name, arity: 3, flags: always.union([.fast, .mayReplicate]), arguments: arguments, summary: summary,
        since: kind == .shardChannel ? "7.0.0" : "2.0.0", group: "pubsub",
        complexity: "O(N+M) where N is the number of subscribers and M is the number of subscribed patterns.",
        conflict:
            "reaches all regions at most once, behind what was written before it; each other node counts as one receiver"
    ) { call in
        let channel = Topic(kind, call.arguments[1].array)
        let count = call.node.channels.receiverCount(of: channel) + call.node.interest.peerCount(listeningTo: channel)
        call.reply.integer(count)
        guard count > 0 || call.isInTransaction else { return }
        call.context.pointee.announcements.append(
            .message(channel: channel.name, payload: call.arguments[2].array, isSharded: kind == .shardChannel))
    }
}

private func listing(_ name: StaticString, _ kind: Topic.Kind, _ summary: StaticString) -> Command {
    Command(
        name: name, arity: -2, flags: always, arguments: "[pattern]", summary: summary,
        since: kind == .shardChannel ? "7.0.0" : "2.8.0", group: "pubsub",
        complexity: "O(N) where N is the number of active channels.", conflict: "speaks of this node"
    ) { (call) throws(CommandError) in
        guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
        let pattern = GlobPattern(call.arguments.count == 3 ? call.arguments[2] : ByteView("*"))
        let found = call.node.channels.topics(kind).filter { $0.name.withView { pattern.matchesName($0) } }.sorted()
        call.reply.array(found.count)
        for channel in found { call.reply.bulk(bytes: channel.name) }
    }
}

private func counting(_ name: StaticString, _ kind: Topic.Kind, _ summary: StaticString) -> Command {
    Command(
        name: name, arity: -2, flags: always, arguments: "[channel [channel ...]]", summary: summary,
        since: kind == .shardChannel ? "7.0.0" : "2.8.0", group: "pubsub",
        complexity: "O(N) where N is the number of requested channels.", conflict: "speaks of this node"
    ) { call in
        call.reply.array(2 * (call.arguments.count - 2))
        for name in call.arguments.dropFirst(2).words {
            call.reply.bulk(bytes: name)
            call.reply.integer(call.node.channels.subscriberCount(of: Topic(kind, name)))
        }
    }
}
