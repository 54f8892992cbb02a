/// The search for an order, on histories with a known verdict, and `a2 bench linearizable` on real nodes.
import A2Base
import A2TestSupport
import Testing

@testable import A2Bench
@testable import A2Linearizability

private func call(_ client: Int, _ operation: Operation, start: Int64, end: Int64, reply: Int64...) -> Call {
    Call(client: client, operation: operation, startNanoseconds: start, outcome: .replied(reply, atNanoseconds: end))
}

private func unknown(_ client: Int, _ operation: Operation, _ start: Int64) -> Call {
    Call(client: client, operation: operation, startNanoseconds: start, outcome: .unknown)
}

private func isLinearizable(_ kind: ObjectKind, _ calls: [Call]) -> Bool? {
    switch OrderSearch(kind, calls).run() {
    case .linearizable: true
    case .violated: false
    case .undecided: nil
    }
}

struct OrderSearchTests {
    @Test("A read may miss a write that overlaps it, but not one that has ended")
    func staleRead() {
        #expect(
            isLinearizable(
                .register, [call(0, .write(1), start: 0, end: 10), call(1, .read, start: 5, end: 20, reply: 0)]) == true
        )
        #expect(
            isLinearizable(
                .register, [call(0, .write(1), start: 0, end: 10), call(1, .read, start: 11, end: 20, reply: 0)])
                == false)
        let goesBack = [
            call(0, .write(1), start: 0, end: 100), call(1, .read, start: 5, end: 10, reply: 1),
            call(2, .read, start: 11, end: 20, reply: 0),
        ]
        #expect(isLinearizable(.register, goesBack) == false)
    }

    @Test("A call with an unknown outcome takes effect at most once, and not before its start")
    func unknownOutcome() {
        let open = unknown(0, .increment, 10)
        #expect(
            isLinearizable(
                .counter,
                [open, call(1, .read, start: 20, end: 30, reply: 0), call(1, .read, start: 40, end: 50, reply: 1)])
                == true)
        #expect(isLinearizable(.counter, [open, call(1, .read, start: 20, end: 30, reply: 2)]) == false)
        #expect(isLinearizable(.counter, [open, call(1, .read, start: 0, end: 5, reply: 1)]) == false)
    }

    @Test("Two holders of a lock, a job delivered twice, a lost job and half a transfer are found")
    func anomalies() {
        let holders = [
            call(0, .compareAndSwap(from: 0, to: 1), start: 0, end: 9, reply: 1),
            call(1, .compareAndSwap(from: 0, to: 2), start: 0, end: 9, reply: 1),
        ]
        #expect(isLinearizable(.lock, holders) == false)
        let push = call(0, .push(7), start: 0, end: 1, reply: 7)
        #expect(
            isLinearizable(
                .queue, [push, call(0, .pop, start: 2, end: 9, reply: 7), call(1, .pop, start: 2, end: 9, reply: 7)])
                == false)
        #expect(isLinearizable(.queue, [push, call(1, .pop, start: 2, end: 9)]) == false)
        let transfer = call(
            0, .transfer(from: 0, to: 1, amount: 5, allowsDebt: true), start: 0, end: 9, reply: -5, 5, 0)
        #expect(
            isLinearizable(.accounts, [transfer, call(1, .read, start: 1, end: 8, reply: -5, 0, 0)])
                == false)
    }

    @Test("A job that was popped for a disconnected client may return, once")
    func putBack() {
        let calls = [
            call(0, .push(7), start: 0, end: 1, reply: 7), unknown(1, .pop, 2), call(0, .pop, start: 3, end: 4),
            call(0, .pop, start: 5, end: 6, reply: 7),
        ]
        #expect(isLinearizable(.queue, calls) == false)
        #expect(isLinearizable(.queue, calls + [unknown(1, .putBack, 2)]) == true)
        #expect(
            isLinearizable(.queue, calls + [unknown(1, .putBack, 2), call(0, .pop, start: 7, end: 8, reply: 7)])
                == false)
    }

    @Test("A push with an unknown outcome explains an element, once") func unknownPush() {
        let calls = [
            unknown(0, .push(7), 0), unknown(1, .push(8), 0), call(2, .push(9), start: 1, end: 2, reply: 7, 9),
        ]
        #expect(isLinearizable(.queue, calls) == true)
        #expect(
            isLinearizable(.queue, calls + [call(2, .read, start: 3, end: 4, reply: 7, 9, 7)]) == false)
    }

    @Test("Many clients with many unknown outcomes get a verdict", arguments: [ObjectKind.queue, .accounts, .register])
    func crowd(kind: ObjectKind) {
        var random = SeededRandom(seed: 1)
        let recorder = HistoryRecorder()
        var states: [ObjectID: ObjectState] = [:]
        var running: [Int: (object: ObjectID, call: Call)] = [:]
        // A call takes effect at its start, but the search tries the calls in the order of their ends.
        for time in Int64(1)...1500 {
            let client = random.below(27)
            if let (object, begun) = running.removeValue(forKey: client) {
                let outcome =
                    random.below(30) == 0 ? Call.Outcome.unknown : .replied(begun.reply ?? [], atNanoseconds: time)
                let call = Call(
                    client: client, operation: begun.operation, startNanoseconds: begun.startNanoseconds,
                    outcome: outcome)
                recorder.record(call, on: object)
                recorder.end(on: object)
            } else {
                let object = recorder.begin(kind)
                let transfer = Operation.transfer(
                    from: client % 3, to: (client + 1) % 3, amount: 1 + time % 5, allowsDebt: true)
                let write = kind == .queue ? Operation.push(time) : kind == .accounts ? transfer : .write(time)
                let operation = random.below(2) == 0 ? write : kind == .queue ? .pop : .read
                let reply = states[object, default: ObjectState(kind)].apply(operation)
                let outcome = Call.Outcome.replied(reply, atNanoseconds: 1501)
                running[client] = (
                    object, Call(client: client, operation: operation, startNanoseconds: time, outcome: outcome)
                )
            }
        }
        for (object, call) in running.values { recorder.record(call, on: object) }
        for (object, calls) in recorder.contents.calls {
            #expect(isLinearizable(kind, calls) == true, "\(object)")
            #expect(
                isLinearizable(kind, calls + [call(0, .read, start: 2000, end: 2001, reply: -1)]) == false, "\(object)")
        }
    }

    @Test("A long concurrent history passes, and fails with one reply changed", arguments: 1...3 as ClosedRange<UInt64>)
    func longHistory(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var freeAt = [Int64](repeating: 0, count: 6)
        var calls: [Call] = []
        // Increment `number` takes effect at the time `number * 100`, inside its call.
        for number in Int64(1)...600 {
            guard let client = freeAt.indices.filter({ freeAt[$0] < number * 100 }).randomElement(using: &random) else {
                preconditionFailure("a call lasts for at most four others")
            }
            let end = number * 100 + Int64(random.below(400))
            calls.append(call(client, .increment, start: freeAt[client] + 1, end: end, reply: number))
            freeAt[client] = end
        }
        #expect(isLinearizable(.counter, calls) == true)
        calls[300] = call(
            calls[300].client, .increment, start: calls[300].startNanoseconds, end: calls[300].endNanoseconds,
            reply: 300)
        #expect(isLinearizable(.counter, calls) == false)
    }
}

@Suite(.blocking) struct LinearizableTests {
    private func bench(_ words: String...) throws -> (exit: ChildProcess.Exit, output: String) {
        try ChildProcess.run(try TestEnvironment.a2Binary(), ["bench", "linearizable", "--duration", "1s"] + words)
    }

    @Test("One redis-server passes")
    func redis() throws {
        let server = try ServerProcess.start(.redis)
        let run = try bench("--port", "\(server.port)", "--key-prefix", "test:")
        #expect(run.exit == .exited(0) && run.output.hasSuffix("\nlinearizable\n"), "\(run.output)")
        #expect(try server.connect().call("DBSIZE") == .integer(0))
    }

    @Test("CRDT keys fail")
    func crdtKeys() throws {
        let run = try bench("--local", "3x1", "--key-prefix", "crdt:", "--faults", "cut", "--connections-per-node", "1")
        #expect(run.exit == .exited(1) && run.output.contains("not linearizable"), "\(run.output)")
    }

    @Test("A strong keyspace passes while its owner is killed, cut off and changed")
    func strongKeyspace() throws {
        let run = try bench("--local", "3x1", "--faults", "kill,cut,handover", "--connections-per-node", "1")
        #expect(run.exit == .exited(0), "\(run.output)")
    }
}
