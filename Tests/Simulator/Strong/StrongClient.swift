/// One connection to a simulated node. It has an origin of its own, whose loop number identifies it in requests.
#if DEBUG
    import A2Membership
    import A2Base
    import A2Commands
    import A2Consensus
    import A2Execution
    import A2Strong
    import A2Keyspace
    import A2NodeState
    import A2RESP

    final class StrongClient {
        private unowned let process: StrongProcess
        private unowned let system: StrongSystem
        private var world: VotingWorld { system.world }
        private let remoteSession: RemoteSession
        private let loop: Int
        private var connection = ScratchClient(client: 1)
        private var workload: Workload
        private var completion: (([ReplyValue]) -> Void)?
        private var commands: [[[UInt8]]] = []
        /// The requests of the present call. There are several only if the owner has asked for a higher number.
        private var requests: [StrongChecker.Name] = []
        private var timerMilliseconds = Int64.max
        private var steadyMilliseconds: Int64 { process.machine.monotonicMilliseconds }

        init(_ process: StrongProcess, loop: Int, _ system: StrongSystem) {
            self.process = process
            self.loop = loop
            self.system = system
            remoteSession = RemoteSession(
                node: process.core.node, loop: loop, statistics: process.core.node.statistics.loops[0],
                leaseMilliseconds: system.unixMilliseconds + 1)
            remoteSession.faults = system.faults
            workload = Workload(random: SeededRandom(seed: system.world.random.next()))
            workload.types = workload.chance(50) ? .listsAndSortedSets : .setsAndHashes
        }

        // MARK: Behaviour

        func think() {
            process.machine.after(Int64(world.random.below(2 * world.plan.thinkMicroseconds))) { [unowned self] in
                guard system.keyspace != nil else { return think() }
                guard world.hasHadFaults else { return act() }
                call([["INCR", "{c}"]]) { [unowned self] replies in
                    if case .integer = replies.last { system.finished.insert(process.machine.node) } else { think() }
                }
            }
        }

        private func act() {
            let now = process.now.unixMilliseconds
            let tag = "#\(world.random.next() >> 32)#"
            workload.now = now
            let next: ([ReplyValue]) -> Void = { [unowned self] _ in think() }
            let reads = workload.chance(world.plan.readPercent)
            connection.session.pointee.strong.readMode = reads && workload.chance(25) ? .local : .consistent
            switch system.activities[world.random.below(system.activities.count)] {
            case .commands:
                let count = workload.chance(25) ? 3 : 1
                if workload.chance(80) { return run((0..<count).map { _ in workload.command() }, next) }
                run([[Array("MULTI".utf8)]] + workload.transaction() + [[Array("EXEC".utf8)]], next)
            case .lock where reads: call([[workload.pick(["GET", "EXISTS"]), "{l}"]], next)
            case .lock:
                let renewal = ["PEXPIRE", "{l}", workload.pick(["8", "60"])]
                call(
                    [
                        workload.chance(60)
                            ? ["SET", "{l}", tag, "NX", "PX", workload.pick(["6", "25", "60"])] : renewal
                    ], next)
            case .queue where workload.chance(45): call([["RPUSH", "{q}", tag]], next)
            case .queue:
                call(
                    [workload.chance(25) ? ["LPOP", "{q}"] : ["BLPOP", "{q}", workload.pick(["0.01", "0.06"])]], next)
                if workload.chance(5) { process.machine.after(world.delay(30_000)) { [unowned self] in reconnect() } }
            case .counter where workload.chance(50): call([["INCR", "{c}"]], next)
            case .counter: incrementWithWatch()
            case .publish: call([["MULTI"], ["INCR", "{c}"], ["PUBLISH", "channel", tag], ["EXEC"]], next)
            case .unmodelled:
                let commands = [
                    ["XADD", "{x}s", "MAXLEN", "3", "*", "f", tag], ["SADD", "{x}t", tag, "a", "b"], ["SPOP", "{x}t"],
                    ["HSET", "{x}h", "a", tag, "b", "1"],
                    ["HPEXPIRE", "{x}h", "20", "FIELDS", "1", workload.pick(["a", "b"])],
                    ["PEXPIRE", workload.pick(["{x}s", "{x}t", "{x}h"]), "30"], ["HGETALL", "{x}h"],
                    ["EVAL", "return redis.call('APPEND', KEYS[1], redis.call('TIME')[2] % 7)", "1", "{x}e"],
                ]
                call([commands[world.random.below(commands.count)]], next)
            }
        }

        /// The checker demands that a successful EXEC adds exactly one.
        private func incrementWithWatch() {
            connection.session.pointee.strong.readMode = .consistent
            call([["WATCH", "{c}"]]) { [unowned self] watched in
                call([["GET", "{c}"]]) { [unowned self] read in
                    guard watched == [.ok], case .bulk(let digits) = read.last, let value = Int(digits.text) else {
                        return call([["UNWATCH"]]) { [unowned self] _ in think() }
                    }
                    call([["MULTI"], ["SET", "{c}", "\(value + 1)"], ["EXEC"]]) { [unowned self] _ in think() }
                }
            }
        }

        /// Disconnects in the middle of a call.
        private func reconnect() {
            guard completion.take() != nil else { return }
            remoteSession.forget(connection.session.pointee.id, now: steadyMilliseconds)
            system.checker.forgetSession(node: process.machine.node, loop: loop)
            connection = ScratchClient(client: connection.session.pointee.id + 1)
            flush()
            think()
        }

        // MARK: The connection

        private func call(_ commands: [[String]], _ done: @escaping ([ReplyValue]) -> Void) {
            run(commands.map { $0.map { Array($0.utf8) } }, done)
        }

        /// Does what an event loop does with a pipeline that forms one request.
        private func run(_ commands: [[[UInt8]]], _ done: @escaping ([ReplyValue]) -> Void) {
            let session = connection.session
            let reply = connection.reply
            let core = process.core
            core.setClock(process.now.unixMilliseconds)
            completion = done
            self.commands = commands
            requests = []
            for words in commands {
                Transaction(words: words).forEach { command, arguments in
                    let route = core.executor.route(
                        command, arguments, session, from: .client(protocolVersion: 2, LoopConditions()))
                    if case .run = route, command.pointee.hasKeys {
                        return world.fail("node \(process.machine.node) takes a strong key for a CRDT key")
                    }
                    _ = core.executor.follow(route, command, arguments, reply: reply, session: session)
                    guard case .propose(let keyspace) = route else { return }
                    _ = remoteSession.append(
                        command, arguments, for: keyspace, session: session, reply: reply, &core.executor)
                }
            }
            guard session.pointee.strong.openKeyspace != nil else { return finish([]) }
            remoteSession.send(session: session, reply: reply, now: steadyMilliseconds)
            flush()
        }

        private func finish(_ output: [UInt8]) {
            let replies = ReplyValue.all(in: connection.reply.pointee.buffer.array + output)
            connection.reply.pointee.removeAll(release: ReplyWriter.release)
            system.checker.noteResult(replies, of: requests)
            completion.take()?(replies)
        }

        func take(_ event: ConsensusEvent) {
            remoteSession.handle(event, now: steadyMilliseconds)
            flush()
        }

        private func flush() {
            for message in remoteSession.takeMessages() {
                // The origin also sends requests of its own, such as the push that undoes a pop.
                if let (name, command) = system.checker.noteRequest(message.bytes, from: process.machine.node),
                    commands.contains(command)
                {
                    requests.append(name)
                }
                process.send(message)
                // A copy from an earlier link, or one that was queued at a former owner, may arrive much later.
                guard world.hasFaults, world.random.below(20) == 0 else { continue }
                process.machine.after(world.delay(150_000)) { [unowned self] in process.send(message) }
            }
            for case .completed(let address, let result) in remoteSession.takeEvents()
            where address.client == connection.session.pointee.id {
                result.update(&connection.session.pointee)
                finish(result.output ?? [])
            }
            let due = max(remoteSession.nextTickMilliseconds, steadyMilliseconds + 1)
            guard due < timerMilliseconds else { return }
            timerMilliseconds = due
            process.machine.after((due - steadyMilliseconds) * 1000) { [unowned self] in
                guard timerMilliseconds == due else { return }
                timerMilliseconds = .max
                remoteSession.tick(now: steadyMilliseconds)
                flush()
            }
        }
    }
#endif
