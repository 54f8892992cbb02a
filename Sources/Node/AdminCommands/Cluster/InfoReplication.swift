/// The INFO sections about peers: "replication" presents them as Redis replicas, "a2" has the full status, and "crdt"
/// uses Redis Enterprise's field names where they apply.
import A2Backlog
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire
import Synchronization

extension ClusterReport.Peer {
    /// The host and port of its peer address.
    var hostAndPort: (host: String, port: Int) {
        guard let parsed = try? PeerAddress(address) else { return (address, 0) }
        return (parsed.host, parsed.port)
    }

    /// Whether this node does not hear the member, which is then neither alive nor stalled. The writes that the member
    /// has not acknowledged must be retained until it returns or is expelled.
    var isSilent: Bool { isPresent && health != "alive" && !isStalled }
}

extension Node {
    /// Peers with an outgoing link, presented as Redis replicas. The offset is the acknowledged backlog position.
    func followers(_ report: ClusterReport) -> [(peer: ClusterReport.Peer, offset: UInt64)] {
        let end = backlog.end
        return report.peers.filter { $0.outgoing == .up }.map { ($0, end - min($0.pendingBytes, end)) }
    }
}

extension InfoReport {
    var backlogBytes: UInt64 { UInt64(node.backlog.residentBytes) }
    private var presentPeers: [ClusterReport.Peer] { cluster.peers.filter(\.isPresent) }

    /// Sanitizes text supplied by peers, because ",", "=" and line breaks are separators in INFO.
    func word(_ text: String) -> String {
        String(text.map { $0 == "," || $0 == "=" || $0.isWhitespace || ($0.asciiValue ?? 32) < 32 ? "_" : $0 })
    }

    // MARK: Replication

    var replication: Fields {
        let followers = node.followers(cluster)
        let replicas = node.listeners.replicas.reports
        var fields = role + [("connected_slaves", "\(followers.count + replicas.count)")]
        for (number, follower) in followers.enumerated() {
            let (host, port) = follower.peer.hostAndPort
            let lagSeconds = (follower.peer.silentMilliseconds ?? 0) / 1000
            fields.append(
                ("slave\(number)", "ip=\(host),port=\(port),state=online,offset=\(follower.offset),lag=\(lagSeconds)"))
        }
        return fields + lines(of: replicas, firstNumber: followers.count) + [
            ("master_failover_state", "no-failover"), ("master_replid", node.identity.runID),
            ("master_replid2", String(repeating: "0", count: 40)), ("master_repl_offset", "\(node.backlog.end)"),
            ("second_repl_offset", "-1"), ("repl_backlog_active", "1"),
            ("repl_backlog_size", "\(node.backlog.capacity)"),
            ("repl_backlog_first_byte_offset", "\(node.backlog.readableRange.lowerBound + 1)"),
            ("repl_backlog_histlen", "\(backlogBytes)"),
        ]
    }

    // MARK: A2

    var ours: Fields {
        let own: Fields = [
            ("a2_version", Version.number), ("a2_build", Version.slowBuildNotice ?? "release"),
            ("a2_node_id", "\(node.id)"), ("a2_replica", "\(node.replica)"),
            ("a2_name", node.name), ("a2_region", settings.text(.region)),
            ("a2_cluster", settings.text(.cluster)), ("a2_loops", "\(node.identity.loopCount)"),
            ("a2_loop_turns_total", "\(readings.loopTurns)"), ("a2_partitions", "\(Slots.partitionCount)"),
            ("a2_frames_total", "\(counts.frames)"), ("a2_frame_bytes_total", "\(counts.frameBytes)"),
            ("a2_window_bytes", "\(backlogBytes)"), ("a2_window_capacity_bytes", "\(node.backlog.capacity)"),
            ("a2_stable_ms", "\(stableMilliseconds)"), ("a2_ephemeral", settings.flag(.ephemeral) ? "1" : "0"),
            ("a2_peer_port", "\(readings.peerPort)"), ("a2_write_gate", node.waitingText ?? node.shutGate?.text ?? ""),
            ("a2_cluster_id", cluster.clusterID?.description ?? ""), ("a2_waiting_for", cluster.obstacle),
            ("a2_cluster_conflicts", "\(cluster.clusterConflicts)"),
            ("a2_eviction_warning", cluster.evictionWarning),
            ("a2_format_level", "\(node.backlog.formatLevel)"), ("a2_format_level_max", "\(cluster.readableLevel)"),
        ]
        return own + applicationLoad + clusterNumbers + peerLines + silentLines
    }

    /// The load from applications, without the commands of consoles and exporters. The latency histogram accumulates
    /// over time, so a tool gets the percentiles of an interval by subtracting two readings.
    private var applicationLoad: Fields {
        let buckets = node.statistics.nanosecondBuckets(node.statistics.waitSum).map { "\($0.upTo)=\($0.count)" }
        let oldest = node.process.readings().oldestWait
        return [
            ("a2_application_commands", "\(node.statistics.applicationSum.calls)"),
            ("a2_application_latency_ns", buckets.joined(separator: ",")),
            ("a2_oldest_wait_ms", "\(oldest?.milliseconds ?? 0)"),
            ("a2_oldest_wait_cause", oldest?.cause.name ?? ""),
            ("a2_protected", node.refusesRemoteClients ? "1" : "0"),
        ]
    }

    private var clusterNumbers: Fields {
        let present = presentPeers
        let counted = cluster.counted.isEmpty ? [node.replica] : cluster.counted
        return [
            ("a2_peers", "\(present.count)"), ("a2_peers_up", "\(present.count { $0.isLinked })"),
            ("a2_peers_tunnelled", "\(present.count { $0.helper != nil })"),
            ("a2_lag_max_ms", "\(present.compactMap(\.lagMilliseconds).max() ?? (present.isEmpty ? 0 : -1))"),
            ("a2_counted", "\(counted.count)"),
            ("a2_counted_replicas", counted.map(\.description).joined(separator: ",")),
            ("a2_slowest_replica", cluster.slowest?.description ?? ""),
            ("a2_frames_received", "\(cluster.framesReceived)"), ("a2_frames_applied", "\(cluster.framesApplied)"),
            ("a2_frames_duplicate", "\(cluster.duplicates)"),
            ("a2_frames_held_bytes", "\(cluster.framesHeldBytes)"), ("a2_frames_ahead", "\(cluster.framesAhead)"),
            ("a2_gaps", "\(cluster.gaps)"), ("a2_forks", "\(cluster.forks)"),
            ("a2_states_joined", "\(cluster.statesJoined)"), ("a2_states_served", "\(cluster.statesServed)"),
            ("a2_log_peers", "\(cluster.peersOnLog)"),
            ("a2_log_frames_served", "\(cluster.framesServedFromLog)"),
            ("a2_log_bytes_served", "\(cluster.bytesServedFromLog)"),
            ("a2_conflicts", "\(node.health.conflicts.rows.reduce(0) { $0 + $1.count })"),
            ("a2_conflicts_unchecked", "\(node.health.conflicts.uncheckedCount)"),
            ("a2_deletions_bytes", "\(node.deletions.usedBytes)"),
            ("a2_deletions_forgotten", "\(node.deletions.forgottenCount)"),
            ("a2_keys_overruled", "\(node.deletions.overruledCount)"),
            ("a2_keys_repaired", "\(cluster.keysRepaired)"), ("a2_keys_diverged", "\(cluster.divergedKeys)"),
            ("a2_frames_merged_in_parallel", "\(cluster.framesMergedInParallel)"),
            ("a2_relayed_bytes", "\(cluster.bytesRelayed)"), ("a2_relay_resent_bytes", "\(cluster.bytesResent)"),
            ("a2_writes_throttled_ms", "\(cluster.throttledMilliseconds)"),
            ("a2_oldest_comparison_ms", "\(cluster.oldestComparisonMilliseconds ?? -1)"),
            ("a2_digest_rounds", "\(cluster.digestRounds)"), ("a2_links_refused", "\(cluster.refusals)"),
            ("a2_relayed_requests", "\(node.cluster.routing.relayedRequests.load(ordering: .relaxed))"),
        ]
    }

    private var peerLines: Fields {
        presentPeers.enumerated().map { number, peer in
            let state = peer.isLinked ? .up : peer.outgoing == .up ? peer.incoming : peer.outgoing
            let isCounted = cluster.counted.contains(peer.replica)
            return (
                "a2_peer\(number)",
                "id=\(peer.node),name=\(word(peer.name)),region=\(word(peer.region)),state=\(state),"
                    + "lag_ms=\(peer.lagMilliseconds ?? -1),rtt_ms=\(peer.roundTripMilliseconds ?? -1),"
                    + "pending_frames=\(peer.pendingFrames),pending_bytes=\(node.cluster.pendingBytes(of: peer, backlogEnd: node.backlog.end)),"
                    + "health=\(word(peer.health)),membership=\(word(peer.membership)),counted=\(isCounted ? 1 : 0)"
            )
        }
    }

    /// The backlog retained for each unreachable member. The backlog is shared, so the total is the maximum.
    private var silentLines: Fields {
        let silent = presentPeers.filter(\.isSilent)
        let bytes = silent.map { node.cluster.pendingBytes(of: $0, backlogEnd: node.backlog.end) }
        let total: Fields = [
            ("a2_silent_peers", "\(silent.count)"), ("a2_silent_pending_bytes", "\(bytes.max() ?? 0)"),
        ]
        return total
            + silent.indices.map { index in
                (
                    "a2_silent\(index)",
                    "id=\(silent[index].node),health=\(word(silent[index].health)),"
                        + "silent_ms=\(silent[index].silentMilliseconds ?? -1),pending_bytes=\(bytes[index])"
                )
            }
    }

    /// The age of the stable cut: all members have every older write. Standalone, 0 once everything has settled.
    var stableMilliseconds: Int64 {
        guard cluster.counted.count > 1 else {
            return survey.oldestUnsettledMilliseconds.map { max(nowMilliseconds - $0, 0) } ?? 0
        }
        // If nothing is stable yet, count from the start of the process.
        let since =
            cluster.stableUnixMilliseconds > 0 ? cluster.stableUnixMilliseconds : node.identity.startMilliseconds
        return max(nowMilliseconds - since, 0)
    }

    // MARK: CRDT

    var enterprise: Fields {
        let peers = cluster.peers.filter(\.isPresent)
        var fields: Fields = [
            ("crdt_slots", "0-\(Slots.count - 1)"), ("crdt_replid", "\(node.replica)"),
            ("crdt_clock", "\(survey.latest[node.replica])"), ("crdt_ovc", vector(survey.latest)),
        ]
        for (number, peer) in peers.filter({ $0.outgoing == .up }).enumerated() {
            let (host, port) = peer.hostAndPort
            fields.append(
                ("crdt_peer\(number)", "id=\(peer.node),ip=\(host),port=\(port),state=\(peer.incoming)"))
        }
        fields += [
            ("crdt_sync_full", "\(cluster.statesJoined)"), ("crdt_merge_reqs", "\(cluster.statesJoined)"),
            ("crdt_effect_reqs", "\(cluster.framesReceived)"),
            ("crdt_ovc_filtered_effect_reqs", "\(cluster.duplicates)"),
            ("crdt_gc_gvc_min", "\(cluster.stableUnixMilliseconds)"),
        ]
        for (number, peer) in peers.enumerated() {
            // Report each peer as one shard with all slots. Its lag is counted in frames.
            fields.append(
                (
                    "crdt_replica\(number)",
                    "id=\(peer.node),shards=1,slots=0-\(Slots.count - 1),slot_coverage=\(Slots.count),"
                        + "max_ops_lag=\(peer.pendingFrames),min_ops_lag=\(peer.pendingFrames)"
                ))
        }
        return fields
    }

    private func vector(_ versions: VersionVector) -> String {
        versions.stamps.map { "\($0)" }.joined(separator: ";")
    }
}
