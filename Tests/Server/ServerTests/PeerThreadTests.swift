/// Sockets between nodes: how links come about, what slow and dead peers do to them, and how they end.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2PeerWire
import A2Replication
import A2TestSupport
import Synchronization
import Testing

@testable import A2Server
@testable import A2ServerParts

/// The tests run one at a time, because some of them measure time.
@Suite(.blocking, .serialized) struct PeerThreadTests {
    private func text(_ text: String) -> [UInt8] { Array(text.utf8) }

    @Test("A peer that connects is heard, answered, and missed when it goes")
    func accepted() throws {
        let node = try PeerNode()
        let (peer, link) = try node.connect()
        peer.send(text("hello"))
        #expect(poll(forSeconds: 40) { node.script.received(link) == text("hello") })
        node.script.send(text("welcome"), over: link)
        #expect(peer.read(7).bytes == text("welcome"))
        #expect(node.shared.peers.linkCount.load(ordering: .relaxed) == 1)
        peer.close()
        node.waitFor("closed: closed by the peer")
        #expect(node.shared.peers.linkCount.load(ordering: .relaxed) == 0)
    }

    @Test("Silent unauthenticated links push each other out, the oldest first, and never a member")
    func unauthenticated() throws {
        let node = try PeerNode(unauthenticatedMax: 4)
        let (member, link) = try node.connect()
        member.send(text("member"))
        #expect(poll(forSeconds: 40) { node.script.with { $0.provedLinks } == [link] })
        let unauthenticated = try (0..<12).map { _ in try node.connect() }
        #expect(node.script.with { $0.openLinks } == [link] + unauthenticated.suffix(4).map(\.link))
        #expect(unauthenticated[0].peer.read().bytes.isEmpty)
        // A second member can still connect, and later unauthenticated connections do not displace it.
        let (second, secondLink) = try node.connect()
        second.send(text("member"))
        #expect(poll(forSeconds: 40) { node.script.with { $0.provedLinks } == [link, secondLink] })
        let more = try (0..<6).map { _ in try node.connect() }
        #expect(node.script.with { $0.openLinks } == [link, secondLink] + more.suffix(4).map(\.link))
    }

    @Test("The host with the most unauthenticated links loses one first")
    func fairStrangers() {
        var unauthenticated = UnauthenticatedLinks()
        unauthenticated.add(1, from: "10.0.0.1:5")
        for link in 2...4 { unauthenticated.add(link, from: "[fe80::1]:\(link)") }
        #expect(unauthenticated.count == 4 && unauthenticated.oldestOfMost == 2)
        let removed = (0..<2).map { _ in unauthenticated.remove(3, from: "[fe80::1]:3") }
        #expect(removed == [true, false])
        unauthenticated.remove(2, from: "[fe80::1]:2")
        // If two hosts have equally many connections, the older connection is chosen.
        #expect(unauthenticated.oldestOfMost == 1)
        unauthenticated.remove(1, from: "10.0.0.1:5")
        unauthenticated.remove(4, from: "[fe80::1]:4")
        #expect(unauthenticated.count == 0 && unauthenticated.oldestOfMost == nil)
    }

    @Test("A link that is reset says so")
    func reset() throws {
        let node = try PeerNode()
        let (peer, link) = try node.connect()
        node.script.send(text("never read"), over: link)
        #expect(poll(forSeconds: 40) { node.shared.peers.outputBytes.load(ordering: .relaxed) == 10 })
        // Closing a socket with unread input resets the connection.
        peer.close()
        node.waitFor("closed: Connection reset by peer")
    }

    @Test("Dialling: by number and by name; what is refused or has no address fails with the reason")
    func dialling() throws {
        let node = try PeerNode()
        let listener = try Socket.listen(address: "127.0.0.1", port: 0)
        let port = Int(Socket.localPort(listener.number))
        node.script.want(.dial(target: 1, address: try PeerAddress(host: "127.0.0.1", port: port)))
        node.waitFor("dialled 1")
        node.script.want(.dial(target: 2, address: try PeerAddress(host: "localhost", port: port)))
        node.waitFor("dialled 2")
        let free = try ServerProcess.freePort()
        node.script.want(.dial(target: 3, address: try PeerAddress(host: "127.0.0.1", port: free)))
        node.waitFor("failed 3: Connection refused")
        node.script.want(.dial(target: 4, address: try PeerAddress(host: "no-such-host.invalid", port: 1)))
        node.waitFor("failed 4: cannot resolve no-such-host.invalid: ")
        node.script.want(.dial(target: 5, address: try PeerAddress(host: "192.0.2.1", port: 1)))
        node.waitFor("failed 5: 192.0.2.1:1 is another machine: add --peer-secret-file FILE")
    }

    @Test("An unanswered dial is given up after five seconds")
    func unanswered() throws {
        let node = try PeerNode()
        // The listener's queue holds one connection. Once it is full, further connections are neither accepted nor
        // refused.
        let listener = try Socket.listen(address: "127.0.0.1", port: 0, backlog: 0)
        let port = Socket.localPort(listener.number)
        var queued: [TestPeer] = []
        for _ in 0..<4 {
            do throws(SystemError) {
                queued.append(
                    TestPeer(
                        try Socket.connect(address: "127.0.0.1", port: port, timeoutMilliseconds: 200).release()))
            } catch { break }
        }
        let taken = try secondsTaken {
            node.script.want(.dial(target: 1, address: try PeerAddress(host: "127.0.0.1", port: Int(port))))
            node.waitFor("failed 1: no answer from 127.0.0.1:\(port)")
        }
        #expect(taken > 4 && isTimely(taken < 10))
        #expect(!queued.isEmpty)
    }

    @Test("A peer that takes nothing is not read either, until it takes something; others are served")
    func backPressure() throws {
        let node = try PeerNode(bufferBytes: 1 << 20)
        let (slow, slowLink) = try node.connect()
        let (other, otherLink) = try node.connect()
        let sent = [UInt8](repeating: 7, count: 48 << 20)
        node.script.send(sent, over: slowLink)
        #expect(poll(forSeconds: 40) { (node.script.with { $0.pending[slowLink] } ?? 0) > 1 << 20 })
        slow.send(text("unheard"))
        for round in 1...20 {
            other.send(text("x"))
            #expect(poll(forSeconds: 40) { node.script.received(otherLink).count == round })
        }
        #expect(node.script.received(slowLink).isEmpty)
        let read = slow.read(sent.count)
        #expect(read.bytes == sent)
        #expect(poll(forSeconds: 40) { node.script.received(slowLink) == text("unheard") })
    }

    @Test("A machine that wants to send to a peer that takes nothing does not keep the thread up")
    func clogged() throws {
        let node = try PeerNode()
        let (slow, link) = try node.connect()
        node.script.send([UInt8](repeating: 7, count: 16 << 20), over: link)
        #expect(poll(forSeconds: 40) { (node.script.with { $0.pending[link] } ?? 0) > 1 << 20 })
        node.script.with { $0.isEager = true }
        node.shared.peers.wakeUp.signal()
        let before = node.script.with { $0.turns }
        #expect(poll(forSeconds: 40) { node.script.with { $0.turns } > before })
        poll(forSeconds: 0.3) { false }
        #expect(node.script.with { $0.turns } - before < 100)
        #expect(slow.read(16 << 20).bytes.count == 16 << 20)
    }

    @Test("Closing sends what is owed first, and the other end reads all of it")
    func closing() throws {
        let node = try PeerNode()
        let (peer, link) = try node.connect()
        // The node does not read these bytes. Closing must not make the kernel discard the node's output because of
        // them.
        peer.send(text("asked"))
        let owed = [UInt8](repeating: 9, count: 12 << 20)
        node.script.send(owed, over: link)
        node.script.want(.close(link: link))
        // The node's output is more than the kernel takes at once, so these bytes arrive while it is still being sent.
        peer.send(text("more"))
        let read = peer.read()
        #expect(read.bytes == owed && read.endsCleanly)
        node.waitFor("closed: closed by this node")
    }

    @Test("A peer that does not take what is owed is cut off after a second")
    func closingAgainstSilence() throws {
        let node = try PeerNode()
        let (peer, link) = try node.connect()
        node.script.send([UInt8](repeating: 9, count: 32 << 20), over: link)
        let taken = secondsTaken {
            node.script.want(.close(link: link))
            node.waitFor("closed: closed by this node")
        }
        #expect(taken > 0.9 && isTimely(taken < 5))
        _ = peer
    }

    @Test("Delayed bytes come later, in order, also when the delay is removed")
    func delay() throws {
        let node = try PeerNode()
        let (peer, link) = try node.connect()
        node.script.with { $0.delayMilliseconds = 300 }
        let start = SystemClock.monotonicTime
        peer.send(text("one"))
        #expect(poll(forSeconds: 40) { node.shared.peers.inputBytes.load(ordering: .relaxed) == 3 })
        node.script.with { $0.delayMilliseconds = 0 }
        peer.send(text("two"))
        #expect(poll(forSeconds: 40) { node.script.received(link) == text("onetwo") })
        #expect(node.script.with { $0.moments[link] ?? .zero } - start >= 300)
        peer.send(text("three"))
        #expect(poll(forSeconds: 40) { node.script.received(link) == text("onetwothree") })
        // Bytes sent before a close are delivered before the close is.
        node.script.with { $0.delayMilliseconds = 200 }
        peer.send(text("!"))
        #expect(poll(forSeconds: 40) { node.shared.peers.inputBytes.load(ordering: .relaxed) == 12 })
        peer.close()
        node.waitFor("closed")
        #expect(node.script.received(link) == text("onetwothree!"))
    }

    @Test("A shutdown is announced to peers, and one that does not read cannot delay it for long")
    func farewell() throws {
        let node = try PeerNode()
        let (listening, _) = try node.connect()
        #expect(isTimely(node.end() < 1.5))
        #expect(node.script.events.contains("goodbye"))
        let read = listening.read()
        #expect(read.bytes == text("bye") && read.endsCleanly)

        let other = try PeerNode()
        let (deaf, link) = try other.connect()
        other.script.send([UInt8](repeating: 9, count: 32 << 20), over: link)
        #expect(poll(forSeconds: 40) { (other.script.with { $0.pending[link] } ?? 0) > 1 << 20 })
        let taken = other.end()
        #expect(taken > 1 && isTimely(taken < 4))
        _ = deaf
    }

    @Test("Requests arrive, and the thread sleeps while nothing happens")
    func requests() throws {
        let node = try PeerNode()
        node.shared.peers.mailbox.post(.request(.link(node: 3, .delay(milliseconds: 5))))
        node.waitFor("link(node: 3, A2Commands.LinkPolicy.delay(milliseconds: 5))")
        let turns = node.script.with { $0.turns }
        #expect(turns < 10)
    }
}

@Suite struct PeerControlTests {
    @Test("The notifier signals once, for frames that a sleeping thread has not seen, and never a thread that is awake")
    func notifier() throws {
        let post = try PeerControl()
        let memory = UnsafeMutableRawPointer.allocate(byteCount: 4096, alignment: 64)
        memory.initializeMemory(as: UInt8.self, repeating: 0, count: 4096)
        defer { memory.deallocate() }
        let backlog = Backlog(capacity: 4096, memory: memory)
        post.notifier.notifyIfAsleep(backlog)
        #expect(!post.wakeUp.isPending)
        #expect(post.notifier.arm(backlog, seen: backlog.end))
        post.notifier.notifyIfAsleep(backlog)
        #expect(!post.wakeUp.isPending)
        backlog.append(ByteView("a frame"), .empty)
        post.notifier.notifyIfAsleep(backlog)
        #expect(post.wakeUp.isPending)
        post.wakeUp.clear()
        post.notifier.notifyIfAsleep(backlog)
        #expect(!post.wakeUp.isPending)
        // The backlog was written after the thread last read it, so the thread must not go to sleep.
        #expect(!post.notifier.arm(backlog, seen: 0))
        post.notifier.notifyIfAsleep(backlog)
        #expect(!post.wakeUp.isPending)
    }
}
