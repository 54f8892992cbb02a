/// Runs TLS handshakes, and limits the clients that have not logged in.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2Options
import A2TLS
import Synchronization

/// The progress of a connection on the TLS port.
enum HandshakeStage {
    case awaitsFirstBytes, underWay
}

extension ClientSockets {
    /// Puts off the work of a client that has not logged in until its turn in `strangers`.
    @inline(never)
    func postpone(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard !exchange(&connection.pointee.isPostponed, with: true) else { return }
        strangers.add(
            connection.session.pointee.place, from: connection.pointee.address, stage: connection.pointee.strangerStage)
    }

    func shakeHands(_ connection: UnsafeMutablePointer<ClientConnection>) {
        do throws(TLSFailure) { try advance(connection) } catch {
            reportHandshake(error.description, connection)
            scheduler.closeLater(connection)
        }
    }

    private func advance(_ connection: UnsafeMutablePointer<ClientConnection>) throws(TLSFailure) {
        let socket = connection.pointee.descriptor
        if connection.pointee.handshake == .awaitsFirstBytes {
            // A probe of the port, or a client that has given up.
            if connection.pointee.peerHasClosed { return scheduler.closeLater(connection) }
            guard let speaksTLS = TLSStream.beginsHandshake(socket) else { return }
            guard speaksTLS else {
                // Read the input first: a close with unread input resets the connection, and the client may miss the
                // error.
                var unread = [UInt8](repeating: 0, count: ClientConnection.receiveBytesMin)
                _ = Socket.receive(socket, into: &unread, count: unread.count)
                _ = Socket.send(
                    socket, ByteView("-ERR this port requires TLS: connect with --tls or a rediss:// URI\r\n"))
                throw TLSFailure("the client sent plain text to tls-port: enable TLS in the client")
            }
            guard let context = shared.certificates.context else { throw TLSFailure("no certificate is loaded") }
            connection.pointee.tls = try TLSStream(socket, context, .acceptor)
            if connection.pointee.clientProtocol is GRPCConnection { connection.pointee.tls?.negotiateHTTP2() }
            connection.pointee.handshake = .underWay
            connection.pointee.strangerStage = .opening
        }
        guard let tls = connection.pointee.tls, case let result = tls.shakeHands(), result != Errno.wouldBlock else {
            return
        }
        guard result > 0 else { throw TLSFailure(tls.failure ?? "the client has closed the connection") }
        connection.pointee.handshake = nil
        connection.session.pointee.isEncrypted = true
        if let certificate = tls.verifiedCertificate, connection.pointee.sentinel == nil {
            logIn(connection, by: certificate)
        }
        logins.update(connection)
        receive(connection)
    }

    /// Closes a client that has begun a TLS handshake on the plain port, because it would wait for an answer for ever.
    @inline(never)
    func refuseHandshake(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard connection.pointee.clientProtocol == nil, TLSStream.beginsHandshake(connection.pointee.query.view) else {
            return
        }
        reportHandshake("the client sent TLS to the plain port: point it at tls-port", connection)
        connection.pointee.closesAfterReply = true
    }

    func reportHandshake(_ reason: String, _ connection: UnsafeMutablePointer<ClientConnection>) {
        LoopCounters.bump(counters.handshakesFailed, 1)
        let failure = ConnectionFailure(reason: reason, address: connection.pointee.address)
        node.health.activity.withLock { $0.open.failedHandshakes.add(failure) }
        warnings.noteFailedHandshake(reason, address: connection.pointee.address)
    }

    // MARK: Logins

    func closeExcessLogins() {
        while let connection = logins.nextInExcess(clientsMax: limits.clientsMax) {
            warnings.noteClosedBeforeLogin(connection, reason: "too many connections or bytes await a login")
            logins.remove(connection)
            scheduler.closeLater(connection)
        }
    }

    func closeOverdueLogins() {
        strangers.removeAll { [connections] in connections[$0] == nil }
        let oldest = monotonicTime - limits.loginMillisecondsMax
        for connection in logins.findOverdue(startedBefore: oldest) {
            if connection.pointee.handshake != nil {
                reportHandshake("login-timeout has passed: check the client and the network", connection)
            } else if case .awaited = connection.pointee.loginState {
                warnings.noteClosedBeforeLogin(connection, reason: "login-timeout has passed")
            }
            scheduler.closeLater(connection)
        }
    }

    /// Logs the client in as the user that its certificate names. If that is no enabled user, the client remains the
    /// default user.
    func logIn(_ connection: UnsafeMutablePointer<ClientConnection>, by certificate: Certificate) {
        let names: [[UInt8]] =
            switch node.settings.text(.tlsAuthClientsUser) {
            case "cn": certificate.commonName.map { [$0] } ?? []
            case "uri": certificate.uris
            default: []
            }
        guard let user = names.compactMap({ node.users[$0] }).first(where: \.isOn) else { return }
        connection.session.pointee.logIn(as: user)
        connection.session.pointee.credential = .certificate
    }
}
