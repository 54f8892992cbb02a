/// How well a node can serve clients, as the members tell each other.
///
/// A node with a fault that all nodes could share steps back only in favour of a peer that is better off.
///
///     report  = fitness fitness flags(1: 1 sees loss · 2 has a clean link)
///     fitness = impairment(1) lag(varint)
import A2Base

public struct Fitness: Equatable, Sendable {
    /// From the best to the worst.
    public enum Impairment: UInt8, Comparable, Sendable, CaseIterable {
        case none
        /// The node serves, but it loses packets, or its disk was stuck a moment ago.
        case unsteady
        /// The node lacks writes from the time of its own crash, pause or full disk, or because its clock is slow.
        case catchingUp
        /// Its disk is full, or its clock is ahead.
        case rejectsWrites
        /// The node is not ready, whatever the state of its peers.
        case outOfService

        public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
    }

    public var impairment: Impairment
    /// The node's largest replication lag behind any peer that it currently hears.
    public var lagMilliseconds: Int64

    public static let best = Fitness(.none)
    public static let worst = Fitness(.outOfService)

    public init(_ impairment: Impairment, lagMilliseconds: Int64 = 0) {
        self.impairment = impairment
        self.lagMilliseconds = lagMilliseconds
    }

    /// Whether this fitness has the lesser impairment. If neither has one, it is better if its lag is within `limit`
    /// and that of `other` is not.
    public func isBetter(than other: Fitness, lagMillisecondsMax limit: Int64) -> Bool {
        if impairment != other.impairment { return impairment < other.impairment }
        return impairment == .none && lagMilliseconds <= limit && other.lagMilliseconds > limit
    }
}

public struct FitnessReport: Equatable, Sendable {
    public var own: Fitness
    /// The receiver's fitness, as the sender last received it. A node steps back only for a peer that has echoed its
    /// impairment, so two nodes that fail at the same moment never make way for each other.
    public var echo: Fitness
    /// The sender's connection to the receiver often has to retransmit packets.
    public var seesLoss = false
    /// The sender has a link without loss to some member of its region.
    public var hasCleanLink = false

    public init(own: Fitness, echo: Fitness) {
        self.own = own
        self.echo = echo
    }

    init?(_ reader: inout ByteReader) {
        func fitness() -> Fitness? {
            Fitness.Impairment(rawValue: reader.byte()).map {
                Fitness($0, lagMilliseconds: Int64(clamping: reader.varint()))
            }
        }
        guard let own = fitness(), let echo = fitness(), case let flags = reader.byte(), flags < 4 else { return nil }
        self.init(own: own, echo: echo)
        seesLoss = flags & 1 != 0
        hasCleanLink = flags & 2 != 0
    }

    func encode(to output: inout ByteBuffer) {
        for fitness in [own, echo] {
            output.append(fitness.impairment.rawValue)
            output.append(varint: UInt64(clamping: fitness.lagMilliseconds))
        }
        output.append(UInt8(seesLoss ? 1 : 0) | (hasCleanLink ? 2 : 0))
    }
}
