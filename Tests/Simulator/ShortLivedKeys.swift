/// Keys for runs in which a member is away for long, and the checks of what the sweep may remove meanwhile.
///
/// The keys of `Workload` are written again long before the sweep would remove them. Each of these is used for a few seconds and
/// then left to expire. Sessions are the opposite: one node keeps renewing each, and no sweep of another node may end it.
import A2Base
import A2CRDT
import A2Commands
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP

struct ShortLivedKeys {
    struct Use {
        var latestWrite = Stamp.zero
        /// The earliest time at which any node could have stopped showing the key, or a field of it.
        var earliestEndMilliseconds = Int64.max
    }

    struct RenewedKey {
        let key: [UInt8]
        let keeper: Int
        var renewedAt: Int64
        /// Whether the node that renews the key has seen it.
        var isKept = false
    }

    /// In the order of their first use.
    fileprivate(set) var names: [[UInt8]] = []
    fileprivate var uses: [[UInt8]: Use] = [:]
    fileprivate var sessions: [RenewedKey] = []

    fileprivate static let sessionMilliseconds: Int64 = 6000
    /// T stands for a time to live.
    fileprivate static let commands = [
        ["INCR", "INCRBY 5", "INCR", "INCRBYFLOAT 0.5", "PEXPIRE T", "PEXPIRE T", "SET 7 PX T", "DEL"],
        [
            "HINCRBY x 1", "HINCRBY x 3", "HINCRBY y 2", "HSET z 1", "HDEL x", "PEXPIRE T", "HPEXPIRE T FIELDS 2 x z",
            "DEL",
        ],
        ["ZINCRBY 1 x", "ZINCRBY 0.5 x", "ZREM x", "SET v PX T", "PEXPIRE T", "PEXPIRE T"],
    ]
}

extension Cluster {
    func useShortLivedKey(_ index: Int, _ node: ClusterNode) {
        // A session needs one keeper that holds it throughout.
        if chance(4), !isSpread { return openSession(index, node) }
        let number = Int(now / 1200 % 1000) + random.below(3)
        let key = Array("{a}x\(number)".utf8)
        let timeToLive = pick([20, 300, 2000] as [Int64])
        let pattern = pick(ShortLivedKeys.commands[number % 3]).split(separator: " ")
        var command = pattern.map { Array(($0 == "T" ? "\(timeToLive)" : String($0)).utf8) }
        command.insert(key, at: 1)
        let reply = node.core.run(command, plainly: chance(50))
        note("\(slots[index].number): \(text(command)) → \(text(reply))")
        // A DEL may leave a concurrent EXPIRE without a value.
        let removes = ["DEL", "HDEL", "ZREM"].contains(pattern[0])
        noteUse(of: key, node, endsIn: pattern.contains("T") ? timeToLive : removes ? 0 : nil)
    }

    private func noteUse(of key: [UInt8], _ node: ClusterNode, endsIn milliseconds: Int64?) {
        if shortLived.uses[key] == nil { shortLived.names.append(key) }
        var use = shortLived.uses[key] ?? ShortLivedKeys.Use()
        use.latestWrite = max(use.latestWrite, node.core.partition(Workload.partitions[0]).pointee.latestOwnStamp)
        if let milliseconds {
            use.earliestEndMilliseconds = min(use.earliestEndMilliseconds, node.core.now + milliseconds)
        }
        shortLived.uses[key] = use
    }

    /// Checks the frames of one node's upkeep. They may remove a key no sooner than ten seconds after it has ended, and
    /// only if it is young: written too late for an unreachable member to have seen it.
    func checkSweep(_ index: Int, _ node: ClusterNode, _ frames: ArraySlice<SentFrame>) {
        for frame in frames {
            for cell in frame.keys {
                guard let use = shortLived.uses[cell.key], !Self.mayHaveTwoTypes(cell.key) else { continue }
                // The amendment of a collection that a client has written after its deadline.
                if frame.keys.contains(where: { $0.key == cell.key && $0.part == .deadline }),
                    !frame.keys.contains(where: { $0.key == cell.key && $0.part == .whole })
                {
                    continue
                }
                counts.sweptKeys += 1
                let what = "node \(slots[index].number) sweeps \(text(cell.key))"
                if node.core.now - 10_000 < use.earliestEndMilliseconds {
                    fail("\(what) within ten seconds of its end")
                }
                if use.latestWrite.unixMilliseconds <= frame.header.cut.unixMilliseconds + 10_000 {
                    fail("\(what), which is not young: the cut is \(frame.header.cut)")
                }
            }
        }
    }

    /// Whether concurrent writes can give the key two types. `checkSweep` skips such keys, because the sweep also
    /// removes the losing type once the key has settled.
    private static func mayHaveTwoTypes(_ key: [UInt8]) -> Bool {
        key[3] == UInt8(ascii: "x") && Int(String(decoding: key.dropFirst(4), as: UTF8.self)).map { $0 % 3 } == 2
    }

    // MARK: sessions

    /// Creates a session key, and chooses the node that will renew it: this one, or a peer whose heartbeats arrive.
    private func openSession(_ index: Int, _ node: ClusterNode) {
        let heard = node.report.peers.filter {
            $0.incoming == .up && ($0.silentMilliseconds ?? .max) < 1000 && ($0.lagMilliseconds ?? .max) < 1000
        }
        let keeper = pick(
            [index] + heard.map { Int($0.node) - 1 })
        let key = Array("{a}\(shortLived.sessions.count)s".utf8)
        let timeToLive = Array("\(ShortLivedKeys.sessionMilliseconds)".utf8)
        _ = node.core.run([Array("SET".utf8), key, [118], Array("PX".utf8), timeToLive])
        note("\(slots[index].number) opens session \(text(key)) for \(slots[keeper].number)")
        noteUse(of: key, node, endsIn: ShortLivedKeys.sessionMilliseconds)
        shortLived.sessions.append(ShortLivedKeys.RenewedKey(key: key, keeper: keeper, renewedAt: now))
    }

    /// Makes each keeper renew the TTL of its sessions, and fails if a session that it has seen is gone. Call it about
    /// once a second.
    func renewSessions() {
        for (number, session) in shortLived.sessions.enumerated() where !isQuiescing {
            guard now - session.renewedAt > 1500, session.isKept || now - session.renewedAt < 3000,
                let node = slots[session.keeper].node
            else { continue }
            // The last renewals have to outlast the time that the cluster takes to come to rest.
            let isLast = now - 1_750_000_000_000 > plan.milliseconds - 3000
            let timeToLive = isLast ? 3_600_000 : ShortLivedKeys.sessionMilliseconds
            node.core.setClock(moment(session.keeper).unixMilliseconds)
            let reply = node.core.run([Array("PEXPIRE".utf8), session.key, Array("\(timeToLive)".utf8)])
            guard reply == .integer(1) else {
                if session.isKept { fail("session \(text(session.key)) has ended at its keeper") }
                continue
            }
            noteUse(of: session.key, node, endsIn: nil)
            shortLived.sessions[number].isKept = true
            shortLived.sessions[number].renewedAt = now
            if isLast { shortLived.sessions[number].renewedAt = .max }
            drain(session.keeper)
            planTurn(session.keeper, in: 1)
        }
    }

    func checkSessions() {
        for session in shortLived.sessions where session.renewedAt == .max {
            for index in members {
                guard let core = slots[index].node?.core, core.view(session.key, at: now).value == nil else { continue }
                fail("session \(text(session.key)) has ended at node \(slots[index].number)")
            }
        }
    }
}
