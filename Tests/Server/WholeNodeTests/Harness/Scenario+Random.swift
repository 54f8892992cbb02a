/// Draws everything about a scenario from a seed, and reduces one that fails.
///
/// Most runs are short: one or two workloads under one or two faults. The seeds take the workloads in turn, so that a
/// few minutes judge them all. One seed of each round is long, with a random subset of the workloads and of the faults.
/// With all of them at once, the frequent ones would keep the rare ones from ever happening twice in a row.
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
    /// The workloads, each with the faults that are most likely to break its promise.
    private static let turns: [(workload: Clients, tellingFaults: [Fault])] = [
        (.quorum, [.lossyNode]), (.linearizable, []), (.sessions(.local), []), (.ledger, []),
        (.readiness, Fault.halfFailures), (.queue(.local), []), (.counters, [.olderCopy, .rollback]),
        (.accounts(.local), []), (.visibility, [.split, .overlappingSplit, .regionIsolation, .regionLoss]),
        (.leases, Fault.clocks + [.clockBoot, .allClocks]), (.search(.local), []), (.watch, []), (.quotas, []),
        (.conversions, []), (.mixed, []),
        (.bulk, []), (.migration, []), (.backups, []), (.cache, delays), (.logouts, delays),
        (.waits, delays + [.powerLoss]),
    ]
    private static let delays: [Fault] = [.isolation, .split, .slowLink, .lateMessages]

    /// This many consecutive seeds have each workload, and one long scenario.
    static let turnCount = turns.count + 1

    init(randomFrom seed: UInt64) {
        var dice = Dice(seed: seed)
        let turn = Int(seed % UInt64(Self.turnCount))
        if turn < Self.turns.count {
            // Every other round has the telling faults.
            let isTelling = (seed / UInt64(Self.turnCount)).isMultiple(of: 2)
            self = Self.short(Self.turns[turn].workload, isTelling ? Self.turns[turn].tellingFaults : [], &dice)
        } else {
            self = Self.long(&dice)
        }
        if clients.contains(.backups) {
            layout.options.append("backup-log-seconds=\(dice.pick([1, 4]))")
            if !has(.undo), dice.chance(percent: 50) { layout.options.append("snapshot-keep-hours=24") }
        }
        // With the default lease, no absence of a run is long enough for a takeover.
        if clients.contains(.quotas), dice.chance(percent: 50) { layout.options.append("quota-isolation=4") }
    }

    /// A scenario without clients.
    private init(_ dice: inout Dice, drawingFaults draw: (inout Scenario, inout Dice) -> Void) {
        self.init(
            layout: Self.layout(&dice), clients: [], faults: [], thinkMilliseconds: dice.pick([15, 100, 100, 300]))
        draw(&self, &dice)
        if has(.upgrade) { layout.release = .next }
        if has(.rotation) { layout.hasSecret = true }
        if has(.undo) { layout.options.append("snapshot-keep-hours=24") }
    }

    /// Draws layouts and faults until the workload can run under them.
    private static func short(_ workload: Clients, _ tellingFaults: [Fault], _ dice: inout Dice) -> Scenario {
        while true {
            var scenario = Scenario(&dice) { scenario, dice in
                scenario.drawShortFaults(tellingFaults, isInTurn: workload == .readiness, &dice)
                scenario.fitLayoutToFaults(&dice)
                if tellingFaults.isEmpty, scenario.mayLoseMember, dice.chance(percent: 15) { scenario.loseMember() }
            }
            let choices = scenario.possibleClients(converts: workload == .conversions, &dice)
            let own = choices.filter { $0.name == workload.name }
            // The telling faults are those that set one node apart from two others.
            guard !own.isEmpty, tellingFaults.isEmpty || scenario.layout.regions[0] > 2 else { continue }
            // Spread data sends the writes and reads of a key to one node, which hides a missing copy.
            if workload == .quorum, !tellingFaults.isEmpty, scenario.layout.copies != nil { continue }
            scenario.clients = [dice.pick(own)]
            // Eviction needs the bulk of data.
            let second = scenario.layout.evictionPolicy == nil ? dice.pick(choices) : .bulk
            if !scenario.clients.contains(second), scenario.layout.evictionPolicy != nil || dice.chance(percent: 40) {
                scenario.clients.append(second)
            }
            // Under busy clients the peers lag by many writes, which hides an acknowledgement that comes one write early.
            if !tellingFaults.isEmpty, workload == .quorum { scenario.thinkMilliseconds = 300 }
            return scenario
        }
    }

    private static func long(_ dice: inout Dice) -> Scenario {
        var scenario = Scenario(&dice) { scenario, dice in
            scenario.drawLongFaults(&dice)
            scenario.fitLayoutToFaults(&dice)
            if scenario.mayLoseMember, dice.chance(percent: 20) { scenario.loseMember() }
        }
        let choices = scenario.possibleClients(converts: dice.chance(percent: 35), &dice)
        var drawn = choices.filter { [.conversions, .readiness].contains($0) } + dice.subset(of: choices, percent: 25)
        if scenario.layout.evictionPolicy != nil { drawn.append(.bulk) }
        for (workload, faults) in turns where faults.contains(where: scenario.has) && choices.contains(workload) {
            drawn.append(workload)
        }
        for workload in drawn where !scenario.clients.contains(workload) { scenario.clients.append(workload) }
        // Busy clients of many workloads would make one run cost as much as ten others.
        if scenario.clients.count * scenario.layout.regions.reduce(0, +) > 12 { scenario.thinkMilliseconds = 300 }
        return scenario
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

    /// One fault, which is one of `telling` unless that is empty, and often a second one during or after it.
    private mutating func drawShortFaults(_ telling: [Fault], isInTurn: Bool, _ dice: inout Dice) {
        let all = Fault.allCases.filter { $0 != .lose }
        let first = dice.pick(isInTurn ? Fault.halfFailures : telling.isEmpty ? all : telling)
        if isInTurn || Fault.halfFailures.contains(first) && telling.isEmpty && dice.chance(percent: 20) {
            faults = [[Incident(first, at: .eachInTurn, milliseconds: dice.pick([3000, 3000, 6000]))]]
            return
        }
        let ids = Array(1...layout.regions.reduce(0, +))
        func incident(_ fault: Fault) -> Incident {
            Incident(fault, at: .node(dice.pick(ids)), milliseconds: dice.pick(Incident.usualMilliseconds))
        }
        faults = [[telling.isEmpty ? incident(first) : Incident(first, at: .node(1), milliseconds: 15_000)]]
        guard dice.chance(percent: 60) else { return }
        if Fault.exclusive.contains(first) || dice.chance(percent: 30) {
            faults.append([incident(dice.pick(all))])
        } else if dice.chance(percent: 40) {
            let milliseconds = dice.pick(Incident.usualMilliseconds)
            faults[0].append(Incident(dice.pick(Fault.strikes), at: .probe, milliseconds: milliseconds))
        } else {
            // Two wrong clocks can confirm each other, which a2-replication(7) leaves to the operator.
            let others = Fault.transient.filter { !Fault.clocks.contains($0) || !Fault.clocks.contains(first) }
            faults[0].append(incident(dice.pick(others)))
        }
    }

    /// A fifth of the scenarios have only orderly steps, under which no client may notice anything.
    private mutating func drawLongFaults(_ dice: inout Dice) {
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

    /// The workloads that can run under this layout and these faults. With `converts`, they include the conversions,
    /// if those can, and the workloads on converted keys.
    private func possibleClients(converts wantsConversions: Bool, _ dice: inout Dice) -> [Clients] {
        let nodeCount = layout.regions.reduce(0, +)
        // A conversion needs every member, and its keyspace a quorum.
        let keepsQuorum = nodeCount > 2 || !Fault.diskLosses.contains(where: has)
        let converts = wantsConversions && keepsCRDTKeys && !has(.lose) && keepsQuorum
        var services = (keepsCRDTKeys ? [layout.crdtService] : []) + (layout.hasKeyspace ? [.strong] : [])
        if converts { services.append(.converted) }
        var choices: [Clients] =
            [.bulk] + services.flatMap { [.sessions($0), .queue($0), .accounts($0), .accounts($0)] }
        if converts { choices.append(.conversions) }
        if layout.hasKeyspace { choices += [.linearizable, .watch] + (nodeCount > 2 ? [.leases] : []) }
        if keepsCRDTKeys {
            choices += [.mixed, .quotas, .counters, .visibility, .readiness, .backups, .cache, .logouts]
        }
        if keepsCRDTKeys, layout.copies == nil, layout.consistency == "local" { choices.append(.waits) }
        // Some keys of the ledger workload have a TTL, so any eviction policy could remove them.
        if layout.evictionPolicy == nil { choices.append(.ledger) }
        if keepsCRDTKeys, (layout.copies ?? layout.regions[0]) >= 3, layout.fsync == "always" {
            choices.append(.quorum)
        }
        if keepsCRDTKeys, !has(.lose), layout.fsync == "always" { choices.append(.migration) }
        // With spread data, a query of strong keys would need the homes too.
        let searched = services.filter { $0 != .converted && ($0 != .strong || layout.copies == nil) }
        if !searched.isEmpty { choices.append(.search(dice.pick(searched))) }
        return choices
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
        if faults.joined().contains(where: { $0.target == .eachInTurn }) { incidents.append("in turn") }
        return Set(traits.filter(\.value).keys + incidents + clients.map(\.name)).sorted()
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
