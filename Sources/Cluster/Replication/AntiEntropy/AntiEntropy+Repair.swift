/// The last step of anti-entropy: counts the peer's votes on the keys that differ, and exchanges their states.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

/// The cells in one range of a large collection. Comparing a range costs four bytes, plus its cells if it differs.
private let cellsPerRange = 64
private let cellsOfWholeKeyMax = 256

/// The keys that this node and a peer have in some buckets of a partition.
struct ComparedKeys {
    let buckets: Set<Int>
    /// This node's digests by key; `theirs` has the peer's. Both are only looked up, never iterated, so that hash order
    /// has no effect.
    private(set) var own: [DatabaseKey: KeyDigest] = [:]
    private(set) var theirs: [DatabaseKey: UInt128] = [:]
    private(set) var differing: [DatabaseKey] = []

    init(own digests: [KeyDigest], theirs reader: inout ByteReader, buckets: [Int]) {
        self.buckets = Set(buckets)
        let ownKeys = digests.map { DatabaseKey(database: $0.database, key: $0.name) }
        for (key, digest) in zip(ownKeys, digests) { own[key] = digest }
        while reader.isValid, !reader.isAtEnd {
            let key = DatabaseKey(database: Int(reader.byte()), key: reader.lengthPrefixed().array)
            let fingerprint = reader.littleEndian(UInt128.self)
            if key.database >= Limits.storedDatabases { reader.fail() }
            theirs[key] = fingerprint
            if own[key]?.fingerprint != fingerprint { differing.append(key) }
        }
        differing += ownKeys.filter { theirs[$0] == nil }
    }
}

extension AntiEntropy {
    /// The other members that hold the partition, reachable or not. A member whose holding is unknown is included: that
    /// can prevent a majority, but never creates one.
    private func otherHolders(of partition: Int) -> [MemberEntry] {
        network.members.present.filter { $0.node != nodeID && network.holdings[$0.replica]?[partition].isHeld != false }
    }

    /// The number of nodes that hold the partition, which vote on keys that differ. Nil if this node has skipped a
    /// quarantined write there whose keys are unknown: a majority may have applied it, so no vote may decide.
    func voterCount(of partition: Int) -> Int? {
        if node.quarantine.hasOpaqueWrite(in: partition) { return nil }
        return 1 + Set(otherHolders(of: partition).map(\.node)).count
    }

    /// A2.DISPUTES TAKE: decides one dispute, or all if `key` is nil, in favour of the node with this number.
    func takeCopy(of number: UInt8, for key: DatabaseKey?) {
        guard let link = network.downstreams.first(where: { $0.peer?.node == number }) else { return }
        disputes.choose(number, for: key).forEach { comparisons.enqueue($0, link: link.number, isPaced: false) }
    }

    /// Records the peer's votes in `disputes`. For the keys that differ, exchanges the states of the small ones, and
    /// asks for the sums of the ranges of the large ones.
    func repair(
        _ keys: ComparedKeys, in comparison: Int, isWritten: ([UInt8]) -> Bool, _ link: PeerLink, _ now: Moment
    ) {
        guard let peer = link.peer else { return }
        let partition = comparisons.running[comparison].partition
        let buckets = comparisons.running[comparison].buckets
        let differing = keys.differing.filter { !isWritten($0.key) }
        let disputed = disputes.keys(in: partition).filter {
            keys.buckets.contains($0.key.withView(buckets.bucket(of:)))
        }
        for key in disputed where isWritten(key.key) { disputes.close(key, in: partition) }
        let agreed = disputed.filter { keys.own[$0]?.fingerprint == keys.theirs[$0] }
        let voters = otherHolders(of: partition).map(\.incarnation)
        let news = (agreed + differing).filter { key in
            let vote = Disputes.Vote(node: peer.node, incarnation: peer.incarnation, fingerprint: keys.theirs[key])
            return disputes.note(vote, on: key, own: keys.own[key], voters: voters, in: partition)
        }
        report(news.filter { !disputed.contains($0) }, partition, peer)
        if !news.isEmpty { askForVotes(in: partition) }
        comparisons.running[comparison].lostKeys = Set(
            disputes.keys(lostTo: peer.node, in: partition, holderCount: voterCount(of: partition)))

        var small: [DatabaseKey] = []
        for key in differing {
            guard let cellCount = keys.own[key]?.cellCount, cellCount > cellsOfWholeKeyMax else {
                small.append(key)
                continue
            }
            let count = min(cellCount / cellsPerRange, DigestRequest.Ranges.countMax)
            ask(.ranges(.init(database: UInt8(key.database), key: key.key, count: count)), in: comparison, link, now)
        }
        guard !small.isEmpty else { return }
        comparisons.running[comparison].awaitedStateCount += 1
        exchange(small, partition, link)
    }

    private func askForVotes(in partition: Int) {
        for link in network.downstreams where link.receiving.question.theirs?.confirmed.contains(partition) != false {
            guard let peer = link.peer, disputes.lacksVote(of: peer.node, in: partition) else { continue }
            comparisons.enqueue(partition, link: link.number, isPaced: false)
        }
    }

    private func report(_ keys: [DatabaseKey], _ partition: Int, _ peer: PeerIdentity) {
        guard !keys.isEmpty else { return }
        probe("digests reveal differing keys")
        network.counters.divergedKeys &+= UInt64(keys.count)
        let shown = keys.prefix(5).map { String(decoding: $0.key, as: UTF8.self) }.joined(separator: ", ")
        log(
            .error,
            "\(keys.count) keys of partition \(partition) differ from \(peer.logName) although both have applied "
                + "the same writes: \(shown)\(keys.count > 5 ? ", …" : ""). Repairing those that a later write or a "
                + "majority of the copies decides; A2.DISPUTES LIST shows the others. Please report this")
    }

    /// Sends our states of keys that differ, and asks for the peer's.
    private func exchange(_ keys: [DatabaseKey], _ partition: Int, _ link: PeerLink) {
        let request = surveys.makeRequestNumber()
        let output = link.bulk.waiting
        let mark = output.pointee.beginKeyStatesRequest(request: request, partition: partition)
        for key in keys { key.key.withView { output.pointee.appendKeyName(database: UInt8(key.database), $0) } }
        output.pointee.endMessage(mark)
        sendKeyStates(keys, partition, request: request, link)
    }

    func sendKeyStates(_ keys: [DatabaseKey], _ partition: Int, request: UInt64, _ link: PeerLink) {
        guard compares(partition) else { return }
        let output = link.bulk.waiting
        let mark = output.pointee.beginReply(.keyStates, request: request)
        output.pointee.append(varint: partition)
        replicator.executor.writeKeyStates(partition, keys.map { ($0.database, $0.key) }, into: &output.pointee)
        output.pointee.endMessage(mark)
        link.bulk.tellsUpTo = node.backlog.end
    }

    func receiveKeyStates(_ link: PeerLink, _ body: ByteView, _ now: Moment) {
        var reader = ByteReader(body)
        let partition = Int(truncatingIfNeeded: reader.varint())
        guard reader.isValid, 0..<Slots.partitionCount ~= partition, let peer = link.peer else {
            return network.fail(link, "malformed key states")
        }
        let comparison = comparisons.noteStates(of: partition, link: link.number)
        guard compares(partition) else { return }
        let stored = node.partitions[partition]
        let expiry = comparable(now.unixMilliseconds.nearFutureMinute)
        var ties: [CellTie] = []
        let outcome = replicator.executor.adoptKeyStates(
            partition, reader.view(reader.remaining), limit: network.clock.latestFollowed(now)
        ) { place, own, theirs in
            guard let tie = CellTie(at: place, own: own, theirs: theirs, unixMilliseconds: expiry) else { return false }
            // Take the peer's cell only if the votes decided for it, and the key has not been written here since the
            // comparison began: the peer's state may lack such a write.
            if let comparison, comparison.lostKeys.contains(tie.key),
                stored.pointee.writtenKeyHashes?.contains(comparison.buckets.hash(of: place.key)) == false
            {
                return true
            }
            if ties.last?.key != tie.key { ties.append(tie) }
            return false
        }
        switch outcome {
        case .joined(let adopted):
            network.counters.keysRepaired &+= UInt64(adopted)
            network.change(peer.replica) { $0.keysRepaired &+= UInt64(adopted) }
            if comparison != nil { for tie in ties { disputes.note(tie, with: peer.node, in: partition) } }
            // Queue another comparison if it would close disputes that are repaired now, or open some that only the
            // peer has seen.
            let isDue =
                adopted > 0 && !disputes.keys(in: partition).isEmpty
                || link.isUpstream && ties.contains { disputes.wouldOpen($0.key, in: partition) }
            if isDue, let downstream = network.downstream(from: peer.replica) {
                comparisons.enqueue(partition, link: downstream.number, isPaced: false)
            }
        // The states have stamps too far ahead of this node's clock. Skip them; the next comparison finds these keys
        // again.
        case .ahead: network.counters.framesAhead &+= 1
        case .malformed, .unknownVersion: network.fail(link, "malformed key states")
        }
    }
}
