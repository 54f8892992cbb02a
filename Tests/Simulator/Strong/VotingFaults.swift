/// Injects the faults of a `VotingPlan`.
import A2Base
import A2Consensus

final class VotingFaults {
    private unowned let world: VotingWorld
    private var plan: VotingPlan { world.plan }
    private var partitionCount = 0
    private var ticket: UInt64 = 1 << 40
    private(set) var damageCount = 0

    init(_ world: VotingWorld) { self.world = world }

    private func chance(_ percent: Int) -> Bool { world.random.below(100) < percent }

    private func pick<Value>(_ values: [Value]) -> Value { values[world.random.below(values.count)] }

    private func upTo(milliseconds: Int) -> Int64 { Int64(world.random.below(milliseconds * 1000 + 1)) }

    func scheduleNext() {
        guard !plan.faults.isEmpty else { return }
        world.after(upTo(milliseconds: 2 * plan.faultMilliseconds)) { [unowned self] in
            guard world.hasFaults else { return }
            let owners = world.machines.filter { machine in
                machine.keyspaces.contains { machine.consensus?.inspect($0)?.isOwner == true }
            }
            inject(pick(plan.faults), at: pick(owners.isEmpty || chance(50) ? world.machines : owners))
            scheduleNext()
        }
    }

    func tempt(_ moment: VotingPlan.Moment, _ machine: VotingMachine, oneIn: Int = 1) {
        guard world.hasFaults, world.random.below(100 * oneIn) < (plan.malicePercent[moment] ?? 0) else { return }
        if moment == .handedOver, chance(70) {
            // Delays the handover, so that the successor hears of it when another voter may already have been elected.
            return inject(pick([.pause, .hungDisk]), at: machine)
        }
        let isCrash = moment == .promised || moment == .acknowledged
        // A network partition that begins at once also stops the messages of the current turn.
        if !isCrash, chance(50) { return inject(.networkPartition, at: machine) }
        world.after(pick([0, 0, 3000])) { [unowned self] in inject(isCrash ? .crash : .networkPartition, at: machine) }
    }

    func end() {
        world.network.blocked = []
        for machine in world.machines {
            machine.disk.capacityBytes = .max
            machine.wallClockOffsetMilliseconds = 0
        }
    }

    private func inject(_ fault: VotingPlan.Fault, at machine: VotingMachine) {
        guard world.hasFaults else { return }
        world.trace("\(fault) at node \(machine.node)")
        switch fault {
        case .networkPartition: partition(around: machine)
        case .linkReset: world.network.reset(machine, pick(world.machines))
        case .steal: steal(pick(world.machines))
        case .crash:
            for victim in chance(15) ? world.machines : [machine] { restart(victim, chance(25) ? .kill : .powerLoss) }
        case .pause: machine.pause(microseconds: upTo(milliseconds: 400))
        case .stoppedClock:
            machine.stopClock(microseconds: upTo(milliseconds: 2 * plan.partitionMilliseconds))
            partition(around: machine)
        case .wallClockJump: machine.wallClockOffsetMilliseconds = upTo(milliseconds: 600) / 1000 - 300
        case .orderlyRestart:
            guard machine.isUp else { return }
            machine.post(.retire)
            machine.after(upTo(milliseconds: 100)) { [unowned self] in restart(machine, .orderly) }
        case .fullDisk:
            machine.disk.capacityBytes = machine.disk.usedBytes + pick([0, 200])
            world.after(upTo(milliseconds: 600)) { machine.disk.capacityBytes = .max }
        case .changeOfVoters:
            var nodes = world.machines.map(\.node)
            nodes.shuffle(using: &world.random)
            change(.voters(chance(15) ? nil : Array(nodes.prefix(pick([1, 3, 3, 3, 5, 7])))), at: machine)
        case .changeOfOwner: change(.owner(chance(30) ? nil : pick(world.machines).node), at: machine)
        case .hungDisk: machine.hangDisk(microseconds: upTo(milliseconds: 800))
        case .lostFolder, .damagedFolder, .decay:
            // A loss of power may take the record of how far the log was synced, until the folder is open again.
            guard damageCount < plan.damagesMax, world.machines.count > 2, machine.consensus?.statuses.isEmpty == false
            else { return }
            damageCount += 1
            machine.disk.capacityBytes = .max
            if fault == .decay {
                machine.scrub()
                damage(machine)
                return machine.after(upTo(milliseconds: 300)) { machine.scrub() }
            }
            machine.stop(chance(50) ? .orderly : .kill)
            if fault == .lostFolder { machine.loseDisk() } else { damage(machine) }
            restart(machine, .kill)
        }
    }

    private func restart(_ machine: VotingMachine, _ ending: VotingMachine.Ending) {
        machine.stop(ending)
        world.after(chance(60) ? 0 : upTo(milliseconds: 200)) { machine.start() }
    }

    private func steal(_ machine: VotingMachine) {
        machine.after(0) { machine.drive { for keyspace in machine.keyspaces { $0.steal(keyspace) } } }
    }

    private func change(_ change: KeyspaceChange, at machine: VotingMachine) {
        ticket += 1
        if !machine.keyspaces.isEmpty { machine.post(.change(pick(machine.keyspaces), change, ticket: ticket)) }
    }

    private func partition(around machine: VotingMachine) {
        let share = pick([0, 0, 50])
        let holes = pick([0, 0, 0, 30])
        let takesRegion = chance(25)
        let side = world.machines.filter {
            $0 === machine || takesRegion && $0.region == machine.region || chance(share)
        }
        let others = world.machines.filter { other in !side.contains { $0 === other } }
        world.network.blocked = []
        for inside in side {
            for outside in others {
                if !chance(holes) { world.network.blocked.insert(VotingNetwork.key(inside.node, outside.node)) }
                if !chance(holes) { world.network.blocked.insert(VotingNetwork.key(outside.node, inside.node)) }
            }
        }
        partitionCount += 1
        let number = partitionCount
        world.after(upTo(milliseconds: 2 * plan.partitionMilliseconds)) { [unowned self] in
            if number == partitionCount { world.network.blocked = [] }
        }
        guard plan.faults.contains(.steal), !others.isEmpty else { return }
        let thief = pick(others)
        world.after(upTo(milliseconds: 30)) { [unowned self] in if world.hasFaults { steal(thief) } }
    }

    private func damage(_ machine: VotingMachine) {
        let paths = machine.disk.paths.filter { !$0.hasSuffix("/next") && !$0.contains(".damaged") }
        let segments = paths.filter { $0.hasSuffix(".a2l") }
        guard let path = chance(50) ? segments.last : paths.isEmpty ? nil : pick(paths),
            var bytes = machine.disk.bytes(of: path), let last = bytes.lastIndex(where: { $0 != 0 })
        else { return }
        let offset = world.random.below(last + 1)
        let end = min(last, offset + pick([8, 200, 1 << 20]))
        if chance(50) { bytes[offset] ^= 0x10 } else { for index in offset...end { bytes[index] = 0 } }
        world.trace("\(path) is damaged at byte \(offset)")
        machine.disk.setBytes(chance(10) && !machine.isUp ? nil : bytes, of: path)
    }
}
