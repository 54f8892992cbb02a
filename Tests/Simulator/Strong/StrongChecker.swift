/// Runs `RedisModel` in the order of the committed log, and compares every reply and every voter's keys with it.
///
/// A request runs in the model once, in the first committed batch that answers it. Its place must respect real time:
/// after all entries that were committed when it was first sent.
#if DEBUG
    import A2Base
    import A2Consensus
    import A2NodeState
    import A2RESP

    @testable import A2Execution
    @testable import A2Replication
    @testable import A2Strong

    /// The keys of one voter after a number of entries.
    struct StrongContents: Equatable {
        let index: Int
        var keys: [[UInt8]: KeyView] = [:]
        var versions: [[UInt8]: UInt64] = [:]
    }

    final class StrongChecker {
        struct Name: Hashable {
            let node: UInt8
            let requestSlot: RequestSlot
            let number: UInt64
        }

        private struct Request {
            let items: [(isTransaction: Bool, usesWatch: Bool, commands: [[[UInt8]]])]
            let mayWrite: Bool
            let allowsStaleState: Bool
            /// The least index of the state that it may see.
            let indexMin: Int
            /// The replies to a request that may write. No replies mean that it was cancelled.
            var replies: [ReplyValue]?
            /// The replies of each time that a read ran within a batch, by that batch's index.
            var readsInBatches: [Int: [[ReplyValue]]] = [:]
            /// The replies that its origin has received, and whether its client has received a timeout.
            var delivered: [[ReplyValue]] = []
            var hasTimedOut = false
            /// The index of the first reply that was delivered.
            var seenIndex = 0
        }

        private struct Batch {
            let payload: [UInt8]
            let replies: [AddressedMessage]
            let contents: StrongContents?
        }

        /// The model does not know the commands on the keys under {x}, so only the voters are compared there.
        static let keys =
            Workload.keys + Workload.pair
            + ["{c}", "{l}", "{q}", "{x}s", "{x}t", "{x}h", "{x}e"].map { Array($0.utf8) }

        private unowned let world: VotingWorld
        private var requests: [Name: Request] = [:]
        private var proposed: [Ballot: [Batch]] = [:]
        /// After each number of entries.
        private var models = [RedisModel(now: 0)]
        private var contents: [Int: StrongContents] = [:]
        private var published: Set<[UInt8]> = []
        /// By node and loop: the latest state that the connection has seen.
        private var seenIndexes: [[Int]: Int] = [:]
        var keyspace: KeyspaceID?
        private(set) var replyCount = 0

        init(_ world: VotingWorld) { self.world = world }

        var index: Int { models.count - 1 }

        private static func isModelled(_ key: [UInt8]) -> Bool { !key.starts(with: "{x}".utf8) }

        private func text(_ request: Request) -> String {
            request.items.flatMap(\.commands).map { $0.map(\.text).joined(separator: " ") }.joined(separator: "; ")
        }

        // MARK: Requests

        /// Returns the name and first command of a request that is seen for the first time.
        func noteRequest(_ bytes: [UInt8], from node: UInt8) -> (Name, firstCommand: [[UInt8]])? {
            guard let sent = bytes.withView({ StrongRequest(decoding: $0) }) else { return nil }
            let name = Name(node: node, requestSlot: sent.requestSlot, number: sent.number)
            guard requests[name] == nil else { return nil }
            let items = sent.body.withView { body in
                var reader = ByteReader(body)
                var items: [(isTransaction: Bool, usesWatch: Bool, commands: [[[UInt8]]])] = []
                while !reader.isAtEnd {
                    let flags = ItemFlags(rawValue: reader.byte())
                    let commands = (0..<(flags.contains(.isTransaction) ? reader.count() : 1)).map { _ in
                        (0..<reader.count()).map { _ in reader.lengthPrefixed().array }
                    }
                    items.append((flags.contains(.isTransaction), flags.contains(.usesWatch), commands))
                }
                return items
            }
            requests[name] = Request(
                items: items, mayWrite: sent.mayWrite, allowsStaleState: sent.allowsStaleState,
                indexMin: sent.allowsStaleState ? seenIndexes[[Int(node), sent.requestSlot.loop]] ?? 0 : index)
            return (name, items.first?.commands.first ?? [])
        }

        func forgetSession(node: UInt8, loop: Int) { seenIndexes[[Int(node), loop]] = nil }

        /// Nil unless the outcome is final. A cancelled request has no replies.
        private func replies(of outcome: Outcome) -> [ReplyValue]? {
            if case .cancelled = outcome { return [] }
            guard case .done(let counted, _, _) = outcome else { return nil }
            return counted.withView { bytes in
                var reader = ByteReader(bytes)
                var replies = [ReplyValue]()
                while !reader.isAtEnd { replies += ReplyValue.all(in: reader.lengthPrefixed().array) }
                return replies
            }
        }

        /// `given` decides only what the model cannot know: replies that it does not model, and a failed WATCH.
        private func run(_ request: Request, on model: inout RedisModel, given: [ReplyValue]) -> [ReplyValue] {
            func run(_ words: [[UInt8]], given: ReplyValue?) -> ReplyValue {
                switch words[0].text {
                case "WATCH": return .ok
                case "PUBLISH":
                    published.insert(words[2])
                    return given ?? .null
                case "BLPOP": return .array([.bulk(words[1]), model.run([Array("LPOP".utf8), words[1]])])
                default: return words.allSatisfy(Self.isModelled) ? model.run(words) : given ?? .null
                }
            }
            return zip(request.items, given + repeatElement(.null, count: request.items.count)).map { item, given in
                guard item.isTransaction else { return run(item.commands[0], given: given) }
                guard case .array(let inner) = given, inner.count == item.commands.count else {
                    return item.usesWatch ? .nullArray : .array([])
                }
                if item.usesWatch {
                    var copy = model
                    let next = copy.run([Array("INCR".utf8), item.commands[0][1]])
                    if next != .integer(Int64(item.commands[0][2].text) ?? 0) { return .nullArray }
                }
                return .array(zip(item.commands, inner).map { run($0, given: $1) })
            }
        }

        // MARK: The log

        func noteProposal(_ proposal: Proposal, in keyspace: KeyspaceID, contents: StrongContents?) {
            guard keyspace == self.keyspace, !proposal.payload.isEmpty else { return }
            proposed[proposal.ballot, default: []].append(
                Batch(payload: proposal.payload, replies: proposal.replies, contents: contents))
        }

        func noteCommitted(_ payload: [UInt8], ballot: Ballot) {
            guard let batch = proposed[ballot]?.first, batch.payload == payload else {
                return world.fail("entry \(index + 1) is not the next proposal of its ballot")
            }
            proposed[ballot]?.removeFirst()
            var model = models[index]
            let time = payload.withView { Int64($0.word64(at: 1).littleEndian) }
            model.now = time
            model.keys = model.keys.filter { $0.value.deadline ?? .max > time }
            for message in batch.replies {
                guard let reply = message.bytes.withView({ StrongReply(decoding: $0) }),
                    let given = replies(of: reply.outcome)
                else { continue }
                judge(given, of: Name(node: message.node, requestSlot: reply.requestSlot, number: reply.number), &model)
            }
            models.append(model)
            if let contents = batch.contents, contents.index == index, let keyspace {
                check(contents, of: keyspace, on: "the owner")
            }
        }

        private func judge(_ given: [ReplyValue], of name: Name, _ model: inout RedisModel) {
            guard let request = requests[name] else { return world.fail("a reply to no request") }
            let expected = request.replies ?? (given.isEmpty ? [] : run(request, on: &model, given: given))
            if given != expected { world.fail("entry \(index + 1), \(text(request)): \(given), not \(expected)") }
            if request.hasTimedOut, !given.isEmpty {
                world.fail("\(text(request)) has timed out, and takes an element")
            }
            if request.mayWrite {
                requests[name]?.replies = given
            } else {
                requests[name]?.readsInBatches[index + 1, default: []].append(given)
            }
        }

        func check(_ found: StrongContents, of keyspace: KeyspaceID, on subject: String) {
            guard keyspace == self.keyspace else { return }
            guard found.index <= index else {
                return world.fail("\(subject) shows entry \(found.index) before its commit")
            }
            let model = models[found.index]
            let other = contents[found.index] ?? found
            contents[found.index] = other
            for key in Self.keys {
                let expected = Self.isModelled(key) ? model.keys[key] : other.keys[key]
                guard found.keys[key] != expected || found.versions[key] != other.versions[key] else { continue }
                world.fail(
                    "\(subject) has \(key.text) = \(String(describing: found.keys[key])), version \(found.versions[key] ?? 0), "
                        + "after entry \(found.index), not \(String(describing: expected)), version \(other.versions[key] ?? 0)"
                )
            }
        }

        // MARK: Replies

        /// A message has reached an origin.
        func noteDelivery(_ bytes: [UInt8], at node: UInt8) {
            if bytes.first == StrongMessageKind.publications.rawValue {
                let isCommitted = published.contains { bytes.reversed().starts(with: $0.reversed()) }
                return isCommitted ? () : world.fail("a message is published before its commit")
            }
            guard let reply = bytes.withView({ StrongReply(decoding: $0) }), let given = replies(of: reply.outcome),
                case let name = Name(node: node, requestSlot: reply.requestSlot, number: reply.number),
                let request = requests[name]
            else { return }
            guard reply.index <= index else { return world.fail("\(text(request)) is answered before its commit") }
            if reply.index < request.indexMin { world.fail("\(text(request)) has seen a stale state") }
            var model = models[reply.index]
            let isRight =
                request.mayWrite
                ? given == request.replies
                : given.isEmpty || request.readsInBatches[reply.index]?.contains(given) == true
                    || given == run(request, on: &model, given: given)
            if !isRight { world.fail("\(text(request)) gets \(given) after entry \(reply.index)") }
            if request.delivered.isEmpty { requests[name]?.seenIndex = reply.index }
            requests[name]?.delivered.append(given)
        }

        /// A client has its replies.
        func noteResult(_ replies: [ReplyValue], of names: [Name]) {
            guard let last = replies.last else { return world.fail("a call without a reply") }
            if case .error(let error) = last,
                ["UNCERTAIN", "NOQUORUM", "TRYAGAIN"].contains(where: error.text.contains)
            {
                let isWriteSent = names.contains { requests[$0]?.mayWrite == true }
                if isWriteSent,
                    !replies.contains(where: {
                        if case .error(let text) = $0 { text.starts(with: "UNCERTAIN".utf8) } else { false }
                    })
                {
                    world.fail("a write that was sent gets \(error.text)")
                }
                return
            }
            guard let name = names.last(where: { requests[$0]?.delivered.isEmpty == false }) ?? names.last,
                let request = requests[name]
            else { return }
            replyCount += 1
            let session = [Int(name.node), name.requestSlot.loop]
            seenIndexes[session] = max(seenIndexes[session] ?? 0, request.seenIndex)
            guard last == .nullArray, request.items.first?.commands[0][0].text == "BLPOP" else {
                let isDelivered = request.delivered.contains { replies.suffix($0.count).elementsEqual($0) }
                return isDelivered
                    ? () : world.fail("\(text(request)): the client gets \(replies), which no voter has sent")
            }
            requests[name]?.hasTimedOut = true
            if request.replies?.isEmpty == false { world.fail("\(text(request)) times out, but has taken an element") }
        }
    }
#endif
