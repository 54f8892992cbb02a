/// Frames of several writes: rolled back, they leave no trace; run again, they do what they would have done at once.
#if DEBUG
    import A2Base
    import A2CRDT
    import A2TestSupport
    import Testing

    @testable import A2Keyspace

    private struct Write {
        let random: SeededRandom
        let time: Int64

        /// Drafts the writes from a copy of the generator, so that every call makes the same ones.
        func run(_ bench: PartitionBench) {
            var random = random
            bench.context.pointee.drafts = true
            for _ in 0..<(1 + random.below(6)) {
                let key = Fleet.keys[random.below(Fleet.keys.count)]
                switch random.below(30) {
                case 0: bench.partition.pointee.flush(database: 0, &bench.context.pointee)
                case 1:
                    bench.with(Array(key.utf8)) { source in
                        bench.with([7]) { if source.exists { source.copy(to: $0) } }
                    }
                case 2, 3: bench.with(Array(key.utf8)) { Self.setLarge($0, random.below(4)) }
                case 4:
                    bench.with([UInt8(200 + random.below(50))]) { key in
                        _ = [UInt8](repeating: 1, count: 30).withView { key.append($0) }
                    }
                default: _ = bench.with(Array(key.utf8)) { Fleet.act(on: $0, key, time, &random) }
                }
            }
        }

        private static func setLarge(_ key: KeyHandle, _ way: Int) {
            if key.type == .set { return }
            let bytes = [UInt8](repeating: 66, count: Limits.sharedValueBytesMin)
            bytes.withView { view in
                switch way {
                case 0: _ = key.append(view)
                case 1: _ = key.overwrite(at: 5, view)
                case 2: key.set(.block(.copying(view)), deadline: .keep)
                default: _ = try? key.incrementFloat(by: LongDouble(0.25))
                }
            }
        }
    }

    @Suite(.longRunning) struct DraftTests {
        @Test(
            "A frame that is rolled back leaves no trace, and does the same when it runs again", arguments: 0..<20,
            [true, false])
        func undo(batch: UInt64, isAlone: Bool) {
            for seed in batch * 4..<batch * 4 + 4 {
                if let difference = difference(seed: seed, isAlone) {
                    Issue.record("seed \(seed), alone \(isAlone): \(difference)")
                    return
                }
            }
        }

        private func difference(seed: UInt64, _ isAlone: Bool) -> String? {
            var random = SeededRandom(seed: seed)
            let benches = [PartitionBench(), PartitionBench()]
            let peer = PartitionBench(node: 2)
            // The follower applies what the second bench and the peer write, and never settles.
            let follower = PartitionBench(node: 3)
            for bench in isAlone ? [follower] : benches + [peer, follower] { bench.partition.pointee.startCounting() }
            for step in 0..<60 {
                let later = Int64([0, 1, 3, 150][random.below(4)])
                let now = benches.reduce(benches[0].now + later) { max($0, $1.partition.pointee.momentMilliseconds) }
                for bench in benches + [follower] { bench.now = now }
                if !isAlone, random.below(3) == 0, let frame = peerFrame(peer, now, &random) {
                    for bench in benches + [follower] where bench.receive(frame.frame, frame.records) != .applied {
                        return "step \(step): a peer's frame is not taken"
                    }
                }
                let write = Write(random: SeededRandom(seed: random.next()), time: now)
                let bench = benches[0]
                let before = DraftWitness(of: &bench.partition.pointee, &bench.context.pointee)
                write.run(bench)
                bench.partition.pointee.undoDraft(&bench.context.pointee)
                bench.context.pointee.endDraft()
                if !bench.context.pointee.records.isEmpty { return "step \(step): records before the end" }
                let after = DraftWitness(of: &bench.partition.pointee, &bench.context.pointee)
                if before != after {
                    return "step \(step): \(before.difference(from: after)) became \(after.difference(from: before))"
                }
                let dependencies = benches[1].partition.pointee.causal.dependencies
                write.run(bench)
                _ = bench.commit()
                write.run(benches[1])
                if var written = benches[1].commit() {
                    written.frame.dependencies = dependencies
                    if follower.receive(written.frame, written.records) != .applied {
                        return "step \(step): the frame is not taken"
                    }
                }
                let shown = (benches + [follower]).map { shows($0) }
                if Set(shown).count > 1 { return "step \(step): \(shown)" }
            }
            return nil
        }

        private func peerFrame(
            _ peer: PartitionBench, _ now: Int64, _ random: inout SeededRandom
        ) -> (frame: FrameContext, records: [UInt8])? {
            peer.now = now
            let key = Fleet.keys[random.below(Fleet.keys.count)]
            _ = peer.with(Array(key.utf8)) { Fleet.act(on: $0, key, now, &random) }
            return peer.commit()
        }

        private func shows(_ bench: PartitionBench) -> [String] {
            (Fleet.keys.map { Array($0.utf8) } + [[7]]).map { name in
                bench.with(name) { key in
                    key.fingerprint(key: (1, 2)).map { "\(name): \($0)" } ?? "\(name) is not there"
                }
            }
        }
    }
#endif
