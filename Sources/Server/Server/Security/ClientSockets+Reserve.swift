/// The few connections beyond maxclients, which let an administrator find the leak or raise the limit.
///
/// An administrator cannot be recognized before logging in, so any client is admitted on trial. Only the
/// commands of operators, and those that set a connection up, run there.
/// Any other gets the error that the client would have got when it connected.
import A2Base
import A2Commands
import A2NodeState
import A2RESP
import Synchronization

enum ReservedPlace {
    case onTrial
    /// An administrator has sent a command, so the client keeps its place until it is idle for too long.
    case held

    static let countMax = 8
    static let error: StaticString = "ERR max number of clients reached"
    fileprivate static let trialMilliseconds: Int64 = 2000
    fileprivate static let idleMillisecondsMax: Int64 = 60_000

    /// `isFull`: maxclients is reached. Otherwise the `DescriptorBudget` has no room.
    static func reason(isFull: Bool) -> StaticString {
        isFull
            ? "maxclients is reached: raise it, or set timeout to close idle clients"
            : "the limit of open files is nearly reached: raise it with prlimit and LimitNOFILE, or close idle clients"
    }
}

extension ClientSockets {
    private var isFull: Bool { shared.clientCount.load(ordering: .relaxed) > limits.clientsMax }

    private func needsReservedPlace(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        isFull || connection.pointee.descriptor >= shared.descriptors.clientDescriptorEnd
    }

    /// Whether the client may run this command; always true unless it has a `ReservedPlace`. If false, the client has
    /// been refused. An admitted command still has to pass the ACL.
    @inline(__always)
    func admits(
        _ command: Command.Reference?, _ arguments: Arguments, _ connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        connection.pointee.reservedPlace == nil || admitsInReserve(command, arguments, connection)
    }

    private func admitsInReserve(
        _ command: Command.Reference?, _ arguments: Arguments, _ connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        guard needsReservedPlace(connection) else {
            releaseReservedPlace(of: connection)
            return true
        }
        let session = connection.session
        if let command, command.pointee.setsUpConnection { return true }
        guard let command, session.pointee.isAuthenticated, !command.pointee.flags.contains(.ofApplications) else {
            refuse(connection)
            return false
        }
        let isPermitted =
            session.pointee.user.access.map {
                command.pointee.flags.contains(.admin) && command.pointee.accepts(argumentCount: arguments.count)
                    && $0.denial(command, arguments) == nil
            } ?? true
        if isPermitted { connection.pointee.reservedPlace = .held }
        return true
    }

    /// Frees the places of clients that have not proved to be administrators in time, or are idle.
    func reviewReservedPlaces() {
        for client in exchange(&reservedClients, with: []) {
            guard let connection = connections[client], let place = connection.pointee.reservedPlace else { continue }
            let deadline =
                switch place {
                case .onTrial: connection.pointee.createdAt + ReservedPlace.trialMilliseconds
                case .held: connection.pointee.lastActive + ReservedPlace.idleMillisecondsMax
                }
            if !needsReservedPlace(connection) {
                releaseReservedPlace(of: connection)
            } else if monotonicTime < deadline || place == .held && connection.pointee.isSuspended {
                reservedClients.append(client)
            } else if connection.pointee.handshake != nil || connection.pointee.closesAfterReply {
                scheduler.closeLater(connection)
            } else {
                refuse(connection)
                // Keep the client listed so that it is closed at the next review, because it may never read the error.
                reservedClients.append(client)
            }
        }
    }

    func releaseReservedPlace(of connection: UnsafeMutablePointer<ClientConnection>) {
        if connection.pointee.reservedPlace.take() != nil { shared.reservedCount.subtract(1, ordering: .relaxed) }
    }

    private func refuse(_ connection: UnsafeMutablePointer<ClientConnection>) {
        LoopCounters.bump(counters.connectionsRejected, 1)
        connection.reply.pointee.error(ReservedPlace.error)
        warnings.noteRefused(
            ReservedPlace.reason(isFull: isFull), address: connection.pointee.address, clientsMax: limits.clientsMax)
        scheduler.closeAfterReply(connection)
    }
}

extension CommandSpec {
    /// Whether the command only sets a connection up, as HELLO, SELECT and CLIENT SETNAME do.
    fileprivate var setsUpConnection: Bool {
        flags.contains(.noAuth)
            || !flags.isDisjoint(with: [.stateful, .noScript]) && !flags.contains(.admin)
                && ByteView(group) == ByteView("connection")
    }
}
