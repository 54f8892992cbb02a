/// Links through a third node, for a node that reaches other members but not a keyspace's owner.
///
/// A relayed link serves the protocol as a direct one does, until a direct one replaces it. The relay keeps no state.
/// Both ends number their messages and close the link at a gap, so an addressed message is still lost only with its
/// link.

struct Relay {
    let node: UInt8
    let link: UInt64
    var sentCount = 0
    var receivedCount = 0
}

struct RelayedLinks {
    /// The consequence of a relayed message for the link with its source.
    enum Step {
        case none
        case open(Relay, first: DirectMessage?)
        case deliver(DirectMessage)
        case close
    }

    private let context: ProtocolContext
    /// Since when some keyspace has had no owner that this node hears.
    private var ownerlessMilliseconds: Int64?
    private var inquiryCount = 0

    /// The relays that are asked for one node at a time. The next inquiries go to others.
    private static let inquiriesMax = 3

    init(_ context: ProtocolContext) { self.context = context }

    private func isDirect(_ node: UInt8) -> Bool {
        context.isReachable(node) && context.links[Int(node)]?.relay == nil
    }

    /// The links whose relay is lost, whose other end is no member, or that have long been silent. A large message is
    /// silence, because the relay passes it on only once it is complete.
    var broken: [UInt8] {
        context.linkedNodes.filter { node in
            guard let link = context.links[Int(node)], let relay = link.relay else { return false }
            return !isDirect(relay.node) || !isMember(node)
                || context.now - link.heardMilliseconds > 2 * context.settings.quorumLossMilliseconds
        }
    }

    private func isMember(_ node: UInt8) -> Bool { context.members.contains { $0.node == node } }

    /// Call periodically. The wait lets direct links open first, as after a start.
    mutating func inquire(lacksOwner: Bool) {
        ownerlessMilliseconds = lacksOwner ? ownerlessMilliseconds ?? context.now : nil
        guard let since = ownerlessMilliseconds, context.now - since >= context.settings.electionMilliseconds else {
            return
        }
        let relays = context.linkedNodes.filter(isDirect)
        for member in context.members where member.node != context.node && !context.isReachable(member.node) {
            for turn in 0..<min(relays.count, Self.inquiriesMax) {
                let relay = Relay(node: relays[(inquiryCount + turn) % relays.count], link: 0)
                context.send(.inquiry, to: member.node, through: relay)
            }
        }
        inquiryCount += Self.inquiriesMax
    }

    /// `sender` has a direct link with this node.
    func take(_ relayed: RelayedMessage, from sender: UInt8) -> Step {
        guard relayed.target == context.node else {
            if relayed.source == sender { passOn(relayed) }
            return .none
        }
        let source = relayed.source
        let path = Relay(node: sender, link: relayed.link)
        guard source != context.node, source != sender, isMember(source) else { return .none }
        let current = context.links[Int(source)]?.relay
        let isCurrent = current?.link == relayed.link && current?.node == sender
        switch relayed.content {
        case .inquiry:
            if !context.isReachable(source) { context.send(.offer, to: source, through: path) }
            return .none
        case .offer:
            if context.isReachable(source) { return .none }
            return .open(Relay(node: sender, link: context.random.next()), first: nil)
        case .closed: return isCurrent ? .close : .none
        case .message(let number, let message):
            if isCurrent, number == current?.receivedCount {
                context.links[Int(source)]?.relay?.receivedCount += 1
                return .deliver(message)
            }
            // If both ends open a link at once, that of the lower node stays.
            if number == 0, !isCurrent, !context.isReachable(source) || current != nil && source < context.node {
                return .open(Relay(node: sender, link: relayed.link, receivedCount: 1), first: message)
            }
            context.send(.closed, to: source, through: path)
            return isCurrent ? .close : .none
        }
    }

    private func passOn(_ relayed: RelayedMessage) {
        if isDirect(relayed.target) { return context.send(.relayed(relayed), to: relayed.target) }
        guard case .message = relayed.content else { return }
        let refusal = RelayedMessage(
            source: relayed.target, target: relayed.source, link: relayed.link, content: .closed)
        context.send(.relayed(refusal), to: relayed.source)
    }
}
