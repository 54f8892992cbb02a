/// The faults of a cluster, and how they end.
import A2Base
import A2Commands
import A2Membership
import A2NodeState
import A2Replication

extension Cluster {
    func disturb() {
        var die = random.below(plan.faults.reduce(0) { $0 + $1.1 })
        for (fault, weight) in plan.faults {
            die -= weight
            if die < 0 { return commit(fault) }
        }
    }

    private func commit(_ fault: ClusterFault) {
        switch fault {
        case .reset: if let number = anyConnection { reset(number) }
        case .halfOpen: if let number = anyConnection { halfOpen(number) }
        case .cut: cut(random.below(plan.nodes), random.below(plan.nodes), for: someMilliseconds)
        case .isolate: isolate()
        case .absence: keepAway(random.below(plan.nodes), for: 25_000 + Int64(random.below(20_000)))
        case .slowDown: slowDown()
        case .twice: connectTwice()
        case .crash: if members.count > 1 { crash(pick(members), returns: true) }
        case .restart: if !members.isEmpty { restart(pick(members)) }
        case .copy: copyDisk(random.below(plan.nodes))
        case .setBack: setBack(random.below(plan.nodes))
        case .powerLoss: losePower()
        case .join: join()
        case .joinPartly: join(isPartly: true)
        case .leave: leave()
        case .expel: expel()
        case .step: step(Int64(random.below(6001)) - 3000)
        case .leap: leap()
        case .ownPlan, .replan, .longDeath, .crashInPhase: disturbPlacement(fault)
        case .flip:
            if let number = anyConnection {
                connections[number].pipes[random.below(2)].bytesToFlip = random.below(4000)
            }
        }
    }

    private var anyConnection: Int? {
        let open = openConnections
        return open.isEmpty ? nil : pick(open)
    }

    private var someMilliseconds: Int64 { [50, 300, 1500, 6000][random.below(4)] + Int64(random.below(500)) }

    /// Breaks a connection so that only one end notices. The other end keeps waiting for data.
    private func halfOpen(_ number: Int) {
        note("connection \(number) is half open")
        connections[number].isSilent = true
        let end = random.below(2)
        for end in 0...1 { connections[number].pipes[end].truncate(chunks: 0) }
        lose(number, end, "Connection timed out")
    }

    private func cut(_ from: Int, _ to: Int, for milliseconds: Int64) {
        guard from != to, !cuts[from][to] else { return }
        cuts[from][to] = true
        note("\(slots[from].number) does not reach \(slots[to].number) for \(milliseconds) ms")
        queue.insert(.heal(from: from, to: to), at: now + milliseconds)
    }

    /// Cuts off a group of nodes, usually a single one, from all the others.
    func isolate(for someTime: Int64? = nil) {
        let group = Set((0..<1 + random.below(2)).map { _ in random.below(slots.count) })
        let milliseconds = someTime ?? someMilliseconds * (chance(30) ? 3 : 1)
        for inside in slots.indices where group.contains(inside) {
            for outside in slots.indices where !group.contains(outside) {
                cut(inside, outside, for: milliseconds)
                if chance(90) { cut(outside, inside, for: milliseconds) }
            }
        }
    }

    private func keepAway(_ index: Int, for milliseconds: Int64) {
        for other in 0..<plan.nodes {
            cut(index, other, for: milliseconds)
            cut(other, index, for: milliseconds)
        }
    }

    private func slowDown() {
        guard let number = anyConnection else { return }
        let end = random.below(2)
        connections[number].pipes[end].bytesPerMillisecond = [1, 5, 50, 0][random.below(4)]
        connections[number].pipes[end].delayMilliseconds = [0, 10, 100, 400][random.below(4)]
    }

    /// Opens a second connection between two nodes that already have one.
    private func connectTwice() {
        guard let number = anyConnection else { return }
        let ends = connections[number].ends
        guard let node = running(ends[0].node, ends[0].life), let other = running(ends[1].node, ends[1].life) else {
            return
        }
        // The acceptor sees a connection of which the dialler knows nothing any more.
        note("\(slots[ends[0].node].number) connects to \(slots[ends[1].node].number) once more")
        let link = openConnection(from: ends[0].node, node: node, to: ends[1].node, other: other)
        let copy = connections.count - 1
        connections[copy].isSilent = chance(50)
        node.removeLink(link)
        connections[copy].ends[0].isOpen = false
        connections[copy].pipes[1].discard()
        if !connections[copy].isSilent {
            connections[copy].pipes[0].isFinished = true
            planArrival(copy, 0)
        }
    }

    // MARK: processes

    /// Ends the node's process abruptly, with the loss of its memory. With `returns`, a new process starts within five
    /// seconds.
    func crash(_ index: Int, returns: Bool) {
        guard let node = slots[index].node else { return }
        note("node \(slots[index].number) crashes")
        counts.crashes += 1
        slots[index].crashedAt = now
        if slots[index].disk == nil { spreading.hasLostDisk = true }
        let isSilent = chance(30)
        end(index, node, isSilent: isSilent)
        if returns { planReturn(index) }
    }

    func planReturn(_ index: Int) {
        slots[index].isToRestart = true
        queue.insert(.start(node: index), at: now + [10, 300, 2000, 5000][random.below(4)])
    }

    /// Stops the node in order, with a goodbye and a synced log, and schedules its next start.
    func restart(_ index: Int) {
        guard let node = slots[index].node else { return }
        note("node \(slots[index].number) ends in order")
        counts.restarts += 1
        if slots[index].disk == nil { spreading.hasLostDisk = true }
        node.stack.request(.goodbye, moment(index))
        obey(index)
        drain(index)
        end(index, node, isSilent: false, isClean: true)
        planReturn(index)
    }

    private func setBack(_ index: Int) {
        guard slots[index].copy != nil, let node = slots[index].node, !node.isOutside else { return }
        crash(index, returns: true)
        restoreDisk(index)
    }

    private func losePower() {
        guard chance(50) else { return }
        note("power is lost")
        for index in slots.indices where slots[index].node != nil { crash(index, returns: true) }
    }

    func end(_ index: Int, _ node: ClusterNode, isSilent: Bool, isClean: Bool = false) {
        collect(index)
        leaveDisk(index, node, isClean: isClean)
        slots[index].node = nil
        for link in node.links {
            let connection = connections[link.connection]
            guard connection.ends[link.end].isOpen else { continue }
            connection.ends[link.end].isOpen = false
            connection.pipes[1 - link.end].discard()
            let pipe = connection.pipes[link.end]
            if !pipe.isEmpty {
                connection.pipes[link.end].truncate(chunks: random.below(pipe.chunks.count - pipe.head + 1))
            }
            connection.isSilent = isSilent
            connection.pipes[link.end].isFinished = !isSilent
            planArrival(link.connection, link.end)
        }
    }

    /// Ends the process of a node that no longer takes part, and empties its disk. With `returns`, it starts again
    /// later.
    func stop(_ index: Int, returns: Bool) {
        guard let node = slots[index].node, node.isOutside else { return }
        // The node gives its partitions away first.
        if isSpread, node.isAskedToLeave, !node.hasLeft { return queue.insert(.stop(node: index), at: now + 1000) }
        note("node \(slots[index].number) ends")
        if node.hasLeft { spreading.left.insert(index) }
        end(index, node, isSilent: false)
        wipe(index)
        if returns {
            slots[index].isToRestart = true
            queue.insert(.start(node: index), at: now + 500 + Int64(random.below(3000)))
        } else {
            slots[index].isGone = true
        }
    }

    private func join(isPartly: Bool = false) {
        let free = slots.indices.filter { slots[$0].node == nil && !slots[$0].isToRestart && $0 != lostPlace }
        guard let index = free.first, members.count < 6, !members.isEmpty else { return }
        if isPartly {
            let member = pick(members)
            let milliseconds = 4000 + Int64(random.below(4000))
            cut(index, member, for: milliseconds)
            cut(member, index, for: milliseconds)
        }
        counts.joins += 1
        start(index)
    }

    private func leave() {
        guard members.count > 2 else { return }
        let index = pick(members)
        guard let node = slots[index].node, node.takesWrites else { return }
        note("node \(slots[index].number) leaves")
        counts.departures += 1
        node.stack.request(.leave, moment(index))
        expectDeparture(index, node)
        obey(index)
        planTurn(index, in: 0)
    }

    /// Marks the node as leaving, and schedules the operator's attempt to stop it in six seconds.
    func expectDeparture(_ index: Int, _ node: ClusterNode) {
        node.isOutside = true
        node.isAskedToLeave = true
        queue.insert(.stop(node: index), at: now + 6000)
    }

    /// Makes a member expel a node that is down. If none is down, the last member crashes first.
    private func expel() {
        let gone = slots.indices.filter { slots[$0].node == nil && slots[$0].isToRestart }
        guard members.count > 1, let index = gone.first ?? members.last, let by = members.first, by != index else {
            return
        }
        if slots[index].node != nil { crash(index, returns: false) }
        counts.departures += 1
        spreading.hasLostDisk = true
        note("node \(slots[by].number) expels \(slots[index].number)")
        slots[by].node?.stack.request(.expel(node: slots[index].number, isForced: chance(50)), moment(by))
        slots[index].isGone = !slots[index].isToRestart
        if slots[index].isGone || chance(70) { wipe(index) }
        obey(by)
        planTurn(by, in: 0)
    }

    // MARK: clocks

    private func step(_ milliseconds: Int64) {
        let index = random.below(slots.count)
        slots[index].clock.skewMilliseconds += milliseconds
        note("the clock of node \(slots[index].number) steps by \(milliseconds) ms")
    }

    private func leap() {
        let index = random.below(plan.nodes)
        let minutes = Int64(random.below(21)) - 10
        slots[index].clock.skewMilliseconds = minutes * 60_000
        note("the clock of node \(slots[index].number) is \(minutes) minutes off")
    }

    /// Expels every dead peer that will not restart. An incarnation of an expelled node may have turned up that was
    /// unknown at the first expulsion.
    private func expelTheGone() {
        guard let first = members.first, let node = slots[first].node else { return }
        for peer in node.report.peers where peer.health == "dead" {
            guard let index = slots.firstIndex(where: { $0.number == peer.node }), slots[index].node == nil,
                !slots[index].isToRestart
            else { continue }
            note("node \(slots[first].number) expels \(peer.replica) once more")
            node.stack.request(.expel(node: peer.node, isForced: true), moment(first))
            obey(first)
            planTurn(first, in: 0)
        }
    }

    /// Marks the node as needing the operator if this line of the log says so.
    func noteRefusal(_ index: Int, _ node: ClusterNode, _ text: String) {
        let name = "node \(node.replica) (\(node.settings.name)) at"
        if text.contains(name), text.contains("accepted writes under a replica id") { node.isRefused = true }
        if text.hasPrefix("a peer refused the link"), text.contains("may have the only copy") { node.needsExpel = true }
    }

    private func giveUpLostCopies() {
        guard let index = members.first(where: { slots[$0].node.map { $0.needsExpel && !$0.isComplete } == true }),
            let witness = members.first(where: { slots[$0].node?.isComplete == true })
        else { return }
        note("node \(slots[witness].number) gives up the copies of node \(slots[index].number)")
        counts.departures += 1
        slots[index].node?.needsExpel = false
        slots[witness].node?.stack.request(.expel(node: slots[index].number, isForced: true), moment(witness))
        obey(witness)
        planTurn(witness, in: 0)
    }

    /// A node that is refused for good is started empty, as its log says.
    private func restartTheRefused() {
        for index in members where slots[index].node?.isRefused == true {
            note("node \(slots[index].number) is refused: it is started empty")
            crash(index, returns: false)
            wipe(index)
            start(index)
        }
    }

    /// Nodes wait for peers that have left or were expelled. The operator names a member to them, or founds a cluster.
    private func helpTheWaiting() {
        let waiting = members.filter { slots[$0].node?.isComplete == false }
        guard let first = waiting.first, !slots.contains(where: { $0.isToRestart || $0.node?.isOutside == true }) else {
            return
        }
        if counts.departures == 0, counts.setBack == 0 { return }
        guard let member = members.first(where: { slots[$0].node?.isComplete == true }) else {
            return initialize(first)
        }
        for index in waiting {
            guard let node = slots[index].node else { continue }
            note("node \(slots[index].number) is told of node \(slots[member].number)")
            end(index, node, isSilent: false, isClean: slots[index].disk != nil)
            start(index, seeds: [member])
        }
    }

    /// Sends A2.INIT to a node, which may found a second cluster.
    func initialize(_ index: Int) {
        note("A2.INIT on place \(index)")
        mayHaveTwoClusters = true
        slots[index].node?.stack.request(.initialize, moment(index))
        obey(index)
        planTurn(index, in: 0)
    }

    // MARK: the end

    /// Advances the time by eleven minutes without running events, as if all machines were suspended. That is longer
    /// than any clock has been ahead.
    private func sleep() {
        note("everybody sleeps")
        now += 11 * 60_000
    }

    /// Repairs all faults, and checks that the cluster then comes to rest.
    func quiesce() {
        note("all is put right")
        isQuiescing = true
        followRealPlan()
        for from in slots.indices {
            for to in slots.indices where cuts[from][to] { heal(from, to) }
            slots[from].clock.skewMilliseconds = min(max(slots[from].clock.skewMilliseconds, -50), 50)
        }
        for connection in connections {
            for end in 0...1 {
                connection.pipes[end].bytesPerMillisecond = 0
                connection.pipes[end].delayMilliseconds = 1
                connection.pipes[end].bytesToFlip = nil
                connection.pipes[end].capacity = 1 << 17
            }
        }
        if plan.profile == .skewed {
            // A frame written under a clock that led by minutes is held until its time has come.
            advance(to: now + 3000)
            sleep()
        }
        if lostPlace != nil { checkRecoveryWithoutLostMember() }
        let deadline = now + plan.restMilliseconds
        var unrest = "nothing has happened"
        var round = 0
        while failures.isEmpty, now < deadline {
            advance(to: now + 400)
            round += 1
            if round % 10 == 0 { expelTheGone() }
            if round % 10 == 3 { giveUpLostCopies() }
            if round % 10 == 5 { restartTheRefused() }
            if round % 20 == 18 { helpTheWaiting() }
            guard let reason = reasonForUnrest() else { return checkRest() }
            unrest = reason
        }
        if failures.isEmpty { fail("no rest after \(plan.restMilliseconds) ms: \(unrest)") }
    }
}
