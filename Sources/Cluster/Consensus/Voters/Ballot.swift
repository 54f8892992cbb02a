/// The identifiers of the protocol: keyspaces, voters and ballots.

/// Random, and never reused: a keyspace that is dropped and created again has another id.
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

/// One attempt of one voter to own a keyspace.
public struct Ballot: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let counter: Int
    public let voter: VoterID

    public static let zero = Ballot(counter: 0, voter: VoterID(rawValue: 0))

    public init(counter: Int, voter: VoterID) {
        self.counter = counter
        self.voter = voter
    }

    public var description: String { "\(counter).\(voter)" }

    public static func < (left: Ballot, right: Ballot) -> Bool {
        (left.counter, left.voter) < (right.counter, right.voter)
    }
}

private func hexadecimal(_ value: UInt64) -> String {
    let digits = String(value, radix: 16)
    return String(repeating: "0", count: 16 - digits.utf8.count) + digits
}
