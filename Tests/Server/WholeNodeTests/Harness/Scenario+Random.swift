/// Draws everything about a scenario from a seed, and reduces one that fails.
///
/// Each run has a random subset of the workloads and of the faults. With all of them at once, the frequent ones would
/// keep the rare ones from ever happening twice in a row.
import A2Base

private struct Dice {
    private var random: SeededRandom

    init(seed: UInt64) { random = SeededRandom(seed: seed ^ 0x5EED) }

    mutating func pick<Choice>(_ choices: [Choice]) -> Choice { choices[random.below(choices.count)] }

    mutating func chance(percent: Int) -> Bool { random.below(100) < percent }

    /// Keeps each choice with the probability `percent`. If none is kept, returns one at random.
    mutating func subset<Choice>(of choices: [Choice], percent: Int) -> [Choice] {
        let chosen = choices.filter { _ in chance(percent: percent) }
        return chosen.isEmpty ? [pick(choices)] : chosen
    }
}

extension Scenario {
    init(randomFrom seed: UInt64) {
        var dice = Dice(seed: seed)
        self.init(
            layout: Self.layout(&dice), clients: [], faults: [], thinkMilliseconds: dice.pick([15, 100, 100, 300]))
        drawFaults(&dice)
        fitLayoutToFaults(&dice)
        if mayLoseMember, dice.chance(percent: 20) { loseMember() }
        layout.readsNextFormat = has(.upgrade)
        if has(.rotation) { layout.hasSecret = true }
        if has(.undo) { layout.options.append("snapshot-keep-hours=24") }
        drawClients(&dice)
        if Fault.clocks.contains(where: has), layout.hasKeyspace, layout.regions.reduce(0, +) > 2,
            !clients.contains(.leases)
        {
            clients.append(.leases)
        }
        let telling: [(workload: Clients, faults: [Fault])] = [
            (.counters, [.olderCopy, .rollback]),
            (.visibility, [.split, .overlappingSplit, .regionIsolation, .regionLoss]),
        ]
        for (workload, faults) in telling where faults.contains(where: has) && keepsCRDTKeys {
            if !clients.contains(workload) { clients.append(workload) }
        }
        // Busy clients of many workloads would make one run cost as much as ten others.
        if clients.count * layout.regions.reduce(0, +) > 12 { thinkMilliseconds = 300 }
        if keepsCRDTKeys { clients.append(.readiness) }
        // With the default lease, no absence of a run is long enough for a takeover.
        if clients.contains(.quotas), dice.chance(percent: 50) { layout.options.append("quota-isolation=4") }
    }

    func has(_ fault: Fault) -> Bool { faults.joined().contains { $0.fault == fault } }

    private var keepsCRDTKeys: Bool { layout.evictionPolicy?.hasPrefix("allkeys") != true }

    /// Changes the layout so that the drawn faults have an effect. In most layouts, some of them would do nothing new.
    private mutating func fitLayoutToFaults(_ dice: inout Dice) {
        if has(.regionLoss) || has(.regionIsolation), layout.regions.count == 1 {
            layout.regions += dice.pick([[1], [2], [1, 1]])
        } else if has(.split) || has(.overlappingSplit) {
            layout.regions[0] += max(dice.pick([4, 4, 5]) - layout.regions.reduce(0, +), 0)
        } else if has(.leaveBesideJoiner), dice.chance(percent: 50) {
            layout.regions = [2]
            layout.copies = nil
            layout.hasKeyspace = false
            layout.standbyNode = dice.pick([nil, 1, 2, 2])
        } else if [.expel, .liveExpel, .leave, .interruptedLeave].contains(where: has), dice.chance(percent: 60) {
            layout.regions[0] += max(4 - layout.regions.reduce(0, +), 0)
        }
    }

    private static func layout(_ dice: inout Dice) -> Layout {
        var layout = Layout(regions: [dice.pick([1, 2, 2, 3, 3, 4])])
        for _ in 0..<dice.pick([0, 0, 1, 2]) where layout.regions.reduce(0, +) < 4 {
            layout.regions.append(dice.pick([1, 1, 2]))
        }
        if layout.regions[0] > 1, dice.chance(percent: 55) {
            layout.copies = min(dice.pick([1, 2, 2, 3]), layout.regions[0])
        }
        layout.fsync = dice.pick(["always", "always", "everysec"])
        layout.consistency = dice.pick(["local", "local", "local", "local", "quorum", "reachable"])
        layout.hasKeyspace = dice.chance(percent: 55)
        layout.spills = dice.chance(percent: 25)
        if dice.chance(percent: 20) {
            layout.evictionPolicy = dice.pick(["volatile-lru", "volatile-ttl", "volatile-random", "allkeys-lfu"])
        }
        layout.hasSmallLimits = dice.chance(percent: 60)
        layout.hasSecret = dice.chance(percent: 20)
        layout.options = ["threads=\(dice.pick([1, 1, 2, 3]))"]
        for option in ["repair-interval=3", "scrub-interval=3", "peer-compression=no"] where dice.chance(percent: 15) {
            layout.options.append(option)
        }
        layout.delayMicroseconds = dice.pick([100, 100, 5000])
        if layout.regions.reduce(0, +) > 2, dice.chance(percent: 10) { layout.standbyNode = 3 }
        return layout
    }

    /// A fifth of the scenarios have only orderly steps, under which no client may notice anything.
    private mutating func drawFaults(_ dice: inout Dice) {
        let isOrderly = dice.chance(percent: 20)
        let first = dice.subset(
            of: isOrderly ? Fault.orderly : Fault.allCases.filter { $0 != .lose }, percent: isOrderly ? 40 : 15)
        let overlapping = dice.subset(of: Fault.transient, percent: 25)
        let strikePercent = dice.pick([0, 40, 90])
        let ids = Array(1...layout.regions.reduce(0, +))
        // Incidents prefer one node, because some faults do harm only when the same node has its next fault.
        let favorite = dice.pick(ids)
        func incident(_ fault: Fault) -> Incident {
            let id = dice.chance(percent: 40) ? favorite : dice.pick(ids)
            let lengths = dice.chance(percent: 6) ? Incident.longMilliseconds : Incident.usualMilliseconds
            return Incident(fault, at: .node(id), milliseconds: dice.pick(lengths))
        }
        for _ in 0..<dice.pick([2, 3, 4, 6]) {
            var group = [incident(dice.pick(first))]
            if !isOrderly, !Fault.exclusive.contains(group[0].fault) {
                let other = dice.pick(overlapping)
                // Two wrong clocks can confirm each other, which a2-replication(7) leaves to the operator.
                let hasTwoClocks = [other, group[0].fault].allSatisfy(Fault.clocks.contains)
                if dice.chance(percent: 40), !hasTwoClocks { group.append(incident(other)) }
                if dice.chance(percent: strikePercent) {
                    let milliseconds = dice.pick(Incident.usualMilliseconds)
                    group.append(Incident(dice.pick(Fault.strikes), at: .probe, milliseconds: milliseconds))
                }
            }
            // A wrong clock does its harm when its node takes over from another.
            if let clock = group.first(where: { Fault.clocks.contains($0.fault) }), case .node(let id) = clock.target,
                dice.chance(percent: 60)
            {
                group = [Incident(clock.fault, at: clock.target, milliseconds: 15_000)]
                for other in ids.filter({ $0 != id }).prefix(dice.pick([1, 2])) {
                    group.append(
                        Incident(dice.pick([.kill, .pause, .isolation]), at: .node(other), milliseconds: 3000))
                }
            }
            faults.append(group)
        }
    }

    /// Whether the layout tolerates a member that stays dead. The consistency `quorum` needs three copies for that,
    /// because a quorum of two copies needs both.
    private var mayLoseMember: Bool {
        layout.copies != 1 && layout.regions != [1] && layout.regions.reduce(0, +) < 5
            && (layout.consistency != "quorum" || (layout.copies ?? layout.regions[0] + 1) >= 3)
    }

    /// Adds a member that dies first and never returns. Faults that would have to wait for that member become
    /// replacements.
    private mutating func loseMember() {
        layout.regions[0] += 1
        layout.options.append("replace-after=1")
        faults =
            [[Incident(.lose, at: .node(1))]]
            + faults.map {
                [
                    .reweigh, .leave, .interruptedLeave, .expel, .liveExpel, .olderCopy, .rollback, .moveDirectory,
                    .leaveBesideJoiner, .damagedFile,
                ]
                .contains($0[0].fault)
                    ? [Incident(.replace, at: $0[0].target)] : $0
            }
    }

    private mutating func drawClients(_ dice: inout Dice) {
        let nodeCount = layout.regions.reduce(0, +)
        // A conversion needs every member, and its keyspace a quorum.
        let keepsQuorum = nodeCount > 2 || !Fault.diskLosses.contains(where: has)
        let converts = keepsCRDTKeys && !has(.lose) && keepsQuorum && dice.chance(percent: 35)
        var services = (keepsCRDTKeys ? [layout.crdtService] : []) + (layout.hasKeyspace ? [.strong] : [])
        if converts { services.append(.converted) }
        var choices: [Clients] =
            [.bulk] + services.flatMap { [.sessions($0), .queue($0), .accounts($0), .accounts($0)] }
        if layout.hasKeyspace { choices += [.linearizable, .watch] + (nodeCount > 2 ? [.leases] : []) }
        if keepsCRDTKeys { choices += [.mixed, .quotas, .counters, .visibility] }
        // Some keys of the ledger workload have a TTL, so any eviction policy could remove them.
        if layout.evictionPolicy == nil { choices.append(.ledger) }
        if keepsCRDTKeys, layout.copies == 3, layout.fsync == "always" { choices.append(.quorum) }
        if keepsCRDTKeys, !has(.lose), layout.fsync == "always" { choices.append(.migration) }
        // With spread data, a query of strong keys would need the homes too.
        let searched = services.filter { $0 != .converted && ($0 != .strong || layout.copies == nil) }
        if !searched.isEmpty { choices.append(.search(dice.pick(searched))) }
        clients = converts ? [.conversions] : []
        let drawn = dice.subset(of: choices, percent: 25) + (layout.evictionPolicy == nil ? [] : [.bulk])
        for workload in drawn where !clients.contains(workload) { clients.append(workload) }
        if keepsCRDTKeys, dice.chance(percent: 35) {
            clients.append(.backups)
            layout.options.append("backup-log-seconds=\(dice.pick([1, 4]))")
            if !has(.undo), dice.chance(percent: 50) { layout.options.append("snapshot-keep-hours=24") }
        }
    }

    // MARK: Coverage

    /// The names of this scenario's features. A soak reports the pairs of features that none of its runs has combined.
    var features: [String] {
        let traits = [
            "regions": layout.regions.count > 1, "spread data": layout.copies != nil, "keyspace": layout.hasKeyspace,
            "tier": layout.spills, "eviction": layout.evictionPolicy != nil, "small limits": layout.hasSmallLimits,
            "secret": layout.hasSecret, "everysec": layout.fsync == "everysec",
            "\(layout.consistency) by default": true,
        ]
        var incidents = faults.joined().map { $0.target == .probe ? "strike" : "\($0.fault)" }
        if faults.joined().contains(where: { $0.milliseconds > 60_000 }) { incidents.append("minutes") }
        let workloads = clients.map { String("\($0)".prefix { $0 != "(" }) }
        return Set(traits.filter(\.value).keys + incidents + workloads).sorted()
    }

    var featurePairs: [String] {
        let features = features
        return features.indices.flatMap { index in features[(index + 1)...].map { "\(features[index]) + \($0)" } }
    }

    // MARK: Shrinking

    /// The scenarios that lack one group, incident, workload or option of this one.
    private var reductions: [Scenario] {
        var changes: [(inout Scenario) -> Void] = []
        for (index, group) in faults.enumerated().reversed() {
            changes.append { $0.faults.remove(at: index) }
            for place in group.indices where group.count > 1 { changes.append { $0.faults[index].remove(at: place) } }
        }
        for index in clients.indices { changes.append { $0.clients.remove(at: index) } }
        for trait in [\Layout.spills, \.hasSmallLimits, \.hasSecret] where layout[keyPath: trait] {
            changes.append { $0.layout[keyPath: trait] = false }
        }
        if layout.evictionPolicy != nil { changes.append { $0.layout.evictionPolicy = nil } }
        if layout.consistency != "local" { changes.append { $0.layout.consistency = "local" } }
        return changes.map { change in
            var reduced = self
            change(&reduced)
            return reduced
        }
    }

    /// Removes parts of the scenario for as long as the rest still fails, and returns the result with its failing seed.
    /// Any change gives another schedule, so each reduction is tried with three seeds.
    func shrunk(seed: UInt64, fails: (Scenario, _ seed: UInt64) -> Bool) -> (scenario: Scenario, seed: UInt64) {
        var best = (scenario: self, seed: seed)
        var hasShrunk = true
        while exchange(&hasShrunk, with: false) {
            var keptCount = 0
            while let reduced = best.scenario.reductions.dropFirst(keptCount).first {
                guard let seed = (best.seed..<best.seed + 3).first(where: { fails(reduced, $0) }) else {
                    keptCount += 1
                    continue
                }
                best = (reduced, seed)
                hasShrunk = true
            }
        }
        return best
    }
}
