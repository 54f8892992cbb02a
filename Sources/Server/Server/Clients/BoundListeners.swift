/// The client listeners on the addresses of `bind`: the plaintext, TLS and Sentinel ports. CONFIG SET can move them.
import A2Base
import A2OS
import A2Options

struct BoundListeners: Sendable {
    private(set) var descriptors: [Int32] = []
    /// The plaintext port, or else the TLS port; 0 if there is neither.
    private(set) var port = 0
    private let settings: Settings

    /// If no port and no Unix socket is configured, the plaintext port is `chosenPort`; 0 lets the system choose it.
    init(_ settings: Settings, chosenPort: Int = 0) throws(SystemError) {
        self.settings = settings
        let addresses = settings.list(.bind)
        let hasSocket = !settings.text(.unixsocket).isEmpty
        if addresses.isEmpty, hasSocket { return }
        var ports = [Option.port, .tlsPort].map(settings.integer).filter { $0 != 0 }
        if ports.isEmpty, !hasSocket { ports = [chosenPort] }
        let servesData = !ports.isEmpty
        if settings.integer(.sentinelPort) != 0 { ports.append(settings.integer(.sentinelPort)) }
        for number in ports {
            do { descriptors += try Self.listen(addresses, UInt16(number), settings.integer(.tcpBacklog)) } catch {
                for descriptor in descriptors { Socket.close(descriptor) }
                throw error
            }
        }
        if servesData { port = Int(Socket.localPort(descriptors[0])) }
    }

    /// Moves the listeners to the addresses and ports of `new`. If that fails, it tries to listen as before, and
    /// returns the error. The former descriptors are shut down, and the caller must close them.
    mutating func move(to new: Settings) -> SystemError? {
        // Free the ports first, because the old and the new addresses may overlap. The descriptors are only shut down,
        // not closed, because the accepting loop still uses them.
        for descriptor in descriptors { Socket.shutdown(descriptor) }
        descriptors = []
        do {
            self = try BoundListeners(new, chosenPort: port)
            return nil
        } catch {
            if let restored = try? BoundListeners(settings, chosenPort: port) { self = restored }
            return error
        }
    }

    static func listen(
        _ addresses: [String], _ port: UInt16, _ backlog: Int
    ) throws(SystemError) -> [Int32] {
        for attempt in 1... {
            do throws(SystemError) {
                let listeners = try listenOnce(addresses, port, backlog)
                if !listeners.isEmpty { return listeners }
            } catch {
                // The port that the system chose for one address may be taken on the next (EADDRINUSE).
                guard port == 0, error.errno == 98, attempt < 16 else { throw error }
                continue
            }
            // EADDRNOTAVAIL: all addresses were optional, and none exists.
            throw SystemError(operation: "listen on any of '\(addresses.joined(separator: " "))'", errno: 99)
        }
        return []
    }

    /// Uses the same port on every address, even if the system chooses it.
    private static func listenOnce(
        _ addresses: [String], _ port: UInt16, _ backlog: Int
    ) throws(SystemError) -> [Int32] {
        var listeners: [Int32] = []
        for address in addresses {
            let port = port == 0 ? listeners.first.map { Socket.localPort($0) } ?? 0 : port
            do throws(SystemError) {
                let listener = try Socket.listen(binding: address, port: port, backlog: backlog)
                if let listener { listeners.append(listener) }
            } catch {
                for listener in listeners { Socket.close(listener) }
                throw error
            }
        }
        return listeners
    }
}

extension ProcessState {
    /// Moves the listeners for a CONFIG SET of `bind` or `port`. Connected clients stay connected.
    func moveListeners(to settings: Settings, because option: Option) -> ChangeError? {
        let failure = bound.withLock { bound -> SystemError? in
            let former = bound?.descriptors ?? []
            let failure = bound?.move(to: settings)
            mailboxes[0].post(.replaceListeners(former, with: bound?.descriptors ?? []))
            return failure
        }
        guard let failure else { return nil }
        logger.warning(
            "the client port was not moved: check that the address exists and the port is free",
            ["reason": .text(failure.description)])
        return .refused(
            option.name,
            reason: option == .port
                ? "Unable to listen on this port. Check server logs." : "Failed to bind to specified addresses.")
    }
}
