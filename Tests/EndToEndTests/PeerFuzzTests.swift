/// Unauthenticated peers and a faulty member at the peer port: two other nodes keep their link, their data and their
/// size.
///
/// `A2_SECONDS` sets how long, `A2_SEED` where to begin.
import A2Base
import A2PeerWire
import A2Simulator
import A2TestSupport
import Glibc
import Testing

extension EndToEnd {
    @Suite struct PeerFuzz {
        private let directory: TemporaryDirectory
        private let mesh: Mesh
        private let key: [UInt8]
        private let listener: LoopbackSocket
        private let seconds = Search.seconds ?? 0.4
        private let firstSeed = Search.fuzzerSeed()

        init() throws {
            directory = try TemporaryDirectory()
            let secret = "0123456789abcdef0123456789abcdef"
            let path = try directory.write(secret + "\n", to: "secret")
            mesh = try Mesh(2, settings: [(name: "peer-secret-file", value: path), ("peer-plaintext", "yes")])
            key = PeerSecret.key(Array(secret.utf8), cluster: "a2")
            listener = try LoopbackSocket(backlog: 16)
        }

        @Test("Whatever an outsider or a member sends, the other nodes keep their link, their data and their size")
        func peerMessages() throws {
            defer { close(listener.descriptor) }
            try mesh.waitUntilAllWritable()
            let first = try mesh.connect(0)
            let second = try mesh.connect(1)
            for index in 0..<200 { #expect(try first.call("SET", "kept:\(index)", "\(index)") == .ok) }
            try mesh.waitUntilEqual()
            let linked = try linkCount()
            let baseline = try mesh.node(0).process.idleResidentBytes
            let deadline = Deadline(seconds: seconds)
            var seed = firstSeed
            while !deadline.hasPassed || seed < firstSeed + 10 {
                var maker = MessageMaker(random: SeededRandom(seed: seed))
                // The node dials these addresses, where nothing listens.
                maker.hosts = ["127.0.0.1"]
                maker.ports = 1...9
                do {
                    if seed % 2 == 0 { try speakAsStranger(&maker) } else { try speakAsMember(&maker) }
                    // A write reaches the other node at once, so no link between them has broken.
                    let value = "\(seed)"
                    #expect(try first.call("SET", "fuzz:\(seed % 50)", value) == .ok, "seed \(seed)")
                    let hasArrived = try poll(forSeconds: 40) {
                        try second.call("GET", "fuzz:\(seed % 50)").string == value
                    }
                    #expect(hasArrived, "seed \(seed)")
                } catch {
                    Issue.record("seed \(seed): \(error)\n\(try mesh.node(0).log.suffix(3000))")
                    return
                }
                seed += 1
            }
            for client in [first, second] {
                for index in 0..<200 { #expect(try client.call("GET", "kept:\(index)").string == "\(index)") }
            }
            let resident = try mesh.node(0).process.residentBytes
            print("\(seed - firstSeed) conversations, resident \(resident >> 20) MiB, \(baseline >> 20) before")
            #expect(resident < baseline + 128 << 20)
            let log = try mesh.node(0).log.suffix(3000)
            #expect(try linkCount() == linked, "\(log)")
        }

        /// How often the two nodes have linked.
        private func linkCount() throws -> Int {
            try mesh.node(0).log.split(separator: "\n").count { $0.contains("linked ") && $0.contains("node 2 ") }
        }

        private func speakAsStranger(_ maker: inout MessageMaker) throws {
            let speaker = try PeerSpeaker(dialling: mesh.peerPorts[0])
            for _ in 0..<1 + maker.random.below(6) {
                let kinds: [MessageKind] = [.greeting, .proof, .hello, .consent, .refuse]
                let isOpening = maker.random.below(3) > 0
                try say(isOpening ? kinds[maker.random.below(kinds.count)] : nil, speaker, &maker)
                if maker.random.below(8) == 0 { speaker.say(raw: maker.bytes(3000)) }
            }
            // An unauthenticated peer may learn how links are opened, and why it is refused.
            let told = try? speaker.hear(seconds: 0) { message -> String? in
                switch message {
                case .greeting, .refuse: nil
                default: "\(message)"
                }
            }
            #expect(told == nil)
        }

        private func speakAsMember(_ maker: inout MessageMaker) throws {
            let now = Int64(time(nil)) * 1000
            // A member is trusted: it may expel others, and write at any time. It does neither here.
            maker.nodes = 10...40
            maker.unixMilliseconds = now
            maker.latestTick = UInt64(now - Stamp.epochMilliseconds) << Stamp.counterBits
            let identity = PeerIdentity(
                cluster: "a2", replica: Replica(node: 9),
                incarnation: maker.random.below(10) == 0 ? 10 : 9,
                name: "mad", region: "", address: try PeerAddress("127.0.0.1:\(listener.port)"))
            let cluster = try mesh.clusterID()
            let dialling = try PeerSpeaker(dialling: mesh.peerPorts[0], key: key)
            let isLinked = try dialling.link(as: identity, of: cluster) != nil
            var speakers = isLinked ? [dialling] : []
            // The node dials back, and accepts other kinds of messages on that second link.
            if let accepted = PeerSpeaker(accepting: listener, key: key, seconds: 0.05),
                try accepted.link(as: identity, of: cluster) != nil
            {
                speakers.append(accepted)
            }
            for _ in 0..<1 + maker.random.below(12) {
                guard let speaker = speakers.randomElement(using: &maker.random) else { return }
                try say(nil, speaker, &maker)
                if maker.random.below(4) == 0 { try speaker.listen() }
            }
        }

        /// Sends one message, of a random kind if `kind` is nil, and damages a third of them. A member's heartbeats,
        /// versions and member tables are never damaged, because that would invent times and replica ids.
        private func say(_ kind: MessageKind?, _ speaker: PeerSpeaker, _ maker: inout MessageMaker) throws {
            let kinds = MessageKind.allCases.filter { $0 != .refuse }
            let kind = kind ?? kinds[maker.random.below(kinds.count)]
            var content = try maker.make(kind) { message in
                var bytes = ByteBuffer()
                bytes.append(message)
                return Array(bytes.array.dropFirst(MessageEnvelope.prefixBytes))
            }
            let isHarmless = maker.unixMilliseconds == nil || ![.heartbeat, .versions, .members].contains(kind)
            if isHarmless, maker.random.below(3) == 0 { maker.damage(&content) }
            speaker.say(enveloped: MessageMaker.envelope(content))
        }
    }
}
