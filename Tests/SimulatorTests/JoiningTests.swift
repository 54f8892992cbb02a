/// What becomes of data that a node has from before it met others.
import Commands
import Core
import RESP
import Testing

@testable import Simulator

@Suite struct JoiningTests {
    private struct Key: Sendable {
        let name: String
        /// What the node wrote alone, what the others wrote, and what all show in the end.
        let alone: [String]
        let others: [String]
        let together: String
    }

    private static let keys = [
        Key(name: "counted", alone: ["INCRBY counted 5"], others: ["INCRBY counted 6"], together: "'11'"),
        Key(
            name: "begun", alone: ["SET begun 10", "INCR begun"], others: ["SET begun 0", "INCRBY begun 6"],
            together: "'17'"),
        Key(
            name: "fraction", alone: ["INCRBYFLOAT fraction 0.5"], others: ["INCRBYFLOAT fraction 1.25"],
            together: "'1.75'"),
        Key(
            name: "multi", alone: ["MULTI", "INCR multi", "SET beside x", "INCR multi", "EXEC"],
            others: ["INCRBY multi 6"], together: "'8'"),
        Key(
            name: "both", alone: ["MULTI", "INCRBYFLOAT both 0.5", "SET beside y", "EXEC"], others: ["INCRBY both 6"],
            together: "'6.5'"),
        Key(name: "value", alone: ["SET value 7"], others: ["SET value 3", "INCR value"], together: "'7'"),
        Key(name: "set", alone: ["INCR set", "SET set 7"], others: ["INCRBY set 6"], together: "'7'"),
        Key(name: "new", alone: ["INCRBY new 5"], others: [], together: "'5'"),
    ]

    /// `times`: how often the node that is alone comes back from its disk before it is told of the others.
    @Test("What a node has counted alone adds up with the cluster's, and other values go over them", arguments: 0...2)
    func joining(times: Int) {
        let scenario = Scenario([[1], [0], []], .disks)
        scenario.pass(1500)
        for key in Self.keys {
            for command in key.others { scenario.runUntilTaken(0, command) }
            for command in key.alone { scenario.runUntilTaken(2, command) }
        }
        for time in 0...times {
            // Until the slowest disk has it.
            scenario.pass(6000)
            scenario.crash(2)
            scenario.cluster.start(2, seeds: time == times ? [0] : [])
        }
        #expect(scenario.rest() == [])
        for key in Self.keys { #expect(scenario.shown(key.name) == [key.together], "\(key.name)") }
    }

    @Test("The members refuse a node that an expelled node has let in, and it stops taking writes")
    func letInByExpelled() {
        let scenario = Scenario([[1, 2], [0, 2], [0, 1]])
        scenario.pass(1500)
        let cuts = [(0, 2), (1, 2), (0, 3), (1, 3)]
        for (left, right) in cuts { scenario.part(left, right) }
        scenario.node(0).replicator.request(.expel(node: 3, isForced: false, isDead: false), scenario.cluster.moment(0))
        scenario.run(2, "SET unseen 1", later: 1000)
        scenario.cluster.start(3, seeds: [2])
        scenario.runUntilTaken(3, "SET own 1")
        for (left, right) in cuts { scenario.join(left, right) }
        scenario.pass(20_000)
        #expect(scenario.run(0, "EXISTS unseen own") == .integer(0))
        #expect(text(scenario.run(3, "SET own 2")).contains("READONLY"))
        #expect(scenario.run(0, "INCR own") == .integer(1))
        #expect(scenario.cluster.failures.allSatisfy { $0.contains("was expelled") }, "\(scenario.cluster.failures)")
    }

    @Test("Two nodes that were alone have the sum of their counts")
    func strangers() {
        let scenario = Scenario([[], []], .disks)
        for command in ["INCRBY n 5", "INCRBYFLOAT f 0.5", "SET v 1"] { scenario.run(0, command) }
        for command in ["INCRBY n 6", "INCRBYFLOAT f 1.25", "SET v 2"] { scenario.run(1, command) }
        scenario.pass(6000)
        scenario.crash(1)
        scenario.cluster.start(1, seeds: [0])
        #expect(scenario.rest() == [])
        #expect(scenario.shown("n") == ["'11'"] && scenario.shown("f") == ["'1.75'"] && scenario.shown("v") == ["'2'"])
    }
}
