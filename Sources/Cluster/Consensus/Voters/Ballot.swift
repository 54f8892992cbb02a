/// The identifiers of the protocol: keyspaces, voters and ballots.

/// Identifies a strong keyspace. It is random and never reused: a keyspace that is dropped and created again has
/// another id.
public struct KeyspaceID: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64

    public init(rawValue: UInt64) { self.rawValue = rawValue }

    public var description: String { hexadecimal(rawValue) }

    public static func < (left: KeyspaceID, right: KeyspaceID) -> Bool { left.rawValue < right.rawValue }
}

/// Identifies one folder of one keyspace. A node that has lost the folder has lost its promises, and gets another id.
public struct VoterID: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64

    public init(rawValue: UInt64) { self.rawValue = rawValue }

    public var description: String { hexadecimal(rawValue) }

    public static func < (left: VoterID, right: VoterID) -> Bool { left.rawValue < right.rawValue }
}

/// One attempt of one voter to own a keyspace: by an election, or as the successor of an owner.
///
/// Ballots are ordered by their election first. So no ballot lies between an owner's and its successor's, and the
/// successor needs no phase 1 to know every entry that may have been committed.
public struct Ballot: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let counter: Int
    /// The candidate of the election from which this ballot derives. `succession` is the number of hand-overs since
    /// that election.
    let elected: VoterID
    var succession = 0
    /// The holder of this ballot.
    public internal(set) var voter: VoterID

    public static let zero = Ballot(counter: 0, voter: VoterID(rawValue: 0))

    public init(counter: Int, voter: VoterID) {
        self.counter = counter
        self.voter = voter
        elected = voter
    }

    /// The number of elections and hand-overs so far, as shown to operators.
    public var number: Int { counter + succession }

    public var description: String { succession == 0 ? "\(counter).\(voter)" : "\(counter)+\(succession).\(voter)" }

    func passed(to successor: VoterID) -> Ballot {
        var next = self
        next.succession += 1
        next.voter = successor
        return next
    }

    public static func < (left: Ballot, right: Ballot) -> Bool {
        (left.counter, left.elected, left.succession, left.voter)
            < (right.counter, right.elected, right.succession, right.voter)
    }
}

private func hexadecimal(_ value: UInt64) -> String {
    let digits = String(value, radix: 16)
    return String(repeating: "0", count: 16 - digits.utf8.count) + digits
}
