/// A conflict in one line, played on members that exchange frames or states.
import A2Base
import A2Execution
import A2Keyspace
import A2RESP
import Testing

@testable import A2Simulator

struct Story: Sendable, CustomStringConvertible {
    let description: String
    /// Separated by semicolons: "node command", "0>1" for the frames of one node to another, "sync", "settle", and "start",
    /// which ends the setup.
    let steps: [String]
    let question: String
    let answer: String

    init(_ name: String, steps: String, question: String, answer: String) {
        description = name
        self.question = question
        self.answer = answer
        self.steps = steps.split(separator: ";").map { String($0.drop { $0 == " " }) }
    }

    /// Plays the story with settled and with fresh setup, and ends it by frames and by states.
    func check(members: Int) {
        if steps.contains(where: { $0.prefix(3).contains("\(members)") }) { return }
        for (isSettled, byStates) in [(false, false), (false, true), (true, false), (true, true)] {
            var regions = Regions(members)
            for step in steps { regions.play(step == "start" ? isSettled ? "settle" : "sync" : step) }
            if byStates { regions.exchangeStates() } else { regions.synchronize() }
            let variant = "settled setup: \(isSettled), by states: \(byStates)"
            #expect(regions.answers(question) == [answer], "\(variant)")
            #expect(regions.digests().count == 1, "\(variant)")
            regions.settle()
            #expect(regions.answers(question) == [answer], "after settling, \(variant)")
            regions.simulation.checkMemory()
            #expect(regions.shown().count == 1, "\(regions.shown()), \(variant)")
        }
    }
}

extension Regions {
    static let partition = Slots.partition(key)

    mutating func play(_ step: String) {
        let digits = step.prefix(3).compactMap(\.wholeNumberValue)
        switch step {
        case "sync": synchronize()
        case "settle": settle()
        case _ where digits.count == 2: while simulation.deliver(from: digits[0], to: digits[1]) {}
        default: run(digits[0], String(step.dropFirst(2)))
        }
    }

    /// The distinct replies of the members to a command.
    mutating func answers(_ question: String) -> Set<String> {
        Set((0..<simulation.memberCount).map { run($0, question).leaves.joined(separator: " ") })
    }

    mutating func digests() -> Set<String> { answers("A2.DIGEST") }

    /// Joins the state of `origin` into `node`. This also covers snapshots, which have the same format.
    func sendState(from origin: Int, to node: Int) {
        let sender = simulation.nodes[origin]
        let receiver = simulation.nodes[node]
        var export = StateExport(receiver.partition(Self.partition).pointee.stateRequest())
        var state = ByteBuffer()
        export.writeHead(sender.partition(Self.partition), into: &state)
        while !export.writeSlice(sender.partition(Self.partition), bucketsMax: 100, into: &state) {}
        let outcome = receiver.partition(Self.partition).pointee.joinState(
            state.view, &receiver.executor.context.pointee)
        #expect(outcome != .malformed)
    }

    func exchangeStates() {
        for origin in 0..<simulation.memberCount {
            for node in 0..<simulation.memberCount where node != origin { sendState(from: origin, to: node) }
        }
    }
}

extension Partition {
    mutating func digest(before milliseconds: Int64, key: (UInt64, UInt64)) -> PartitionDigest {
        var survey = PartitionSurvey(.total, before: milliseconds, key: key)
        withUnsafeMutablePointer(to: &self) { _ = survey.advance($0, stepsMax: .max) }
        return survey.digest
    }
}
