/// The measured round trips between a cluster's regions, and the latencies of keys that follow from them.
import A2Console
import A2RESPClient
import A2ToolSupport

struct RegionDistances {
    struct Latency {
        let region: String
        let readMilliseconds: Int64
        let writeMilliseconds: Int64
    }

    let regions: [String]
    /// The shortest round trip from a node of one region to another node of a region, which may be the same.
    private var milliseconds: [String: [String: Int64]] = [:]

    init(_ members: [SurveyedMember]) {
        regions = members.map(\.region).distinct
        for member in members {
            for peer in member.peers {
                guard let trip = peer.roundTripMilliseconds.map({ min(max($0, 0), 1 << 30) }) else { continue }
                milliseconds[member.region, default: [:]][peer.region] = min(
                    trip, milliseconds[member.region]?[peer.region] ?? trip)
            }
        }
    }

    private func roundTrip(_ one: String, _ other: String) -> Int64 {
        milliseconds[one]?[other] ?? milliseconds[other]?[one] ?? 0
    }

    /// A strong command goes to the owner, which then waits for a quorum, also for a read. That quorum includes the
    /// nearest other region if `commitsAcrossRegions`. By default it does from three regions on. In the owner's region
    /// the figure is that of the other nodes, if it has any.
    func latencies(of home: KeyHome, ownerRegion owner: String, commitsAcrossRegions: Bool? = nil) -> [Latency] {
        let others = commitsAcrossRegions ?? (regions.count > 2) ? regions.filter { $0 != owner } : []
        let quorum = others.map { roundTrip(owner, $0) }.min() ?? roundTrip(owner, owner)
        return regions.map { region in
            let ordered = home.isKeyspace ? roundTrip(region, owner) + quorum : 0
            return Latency(region: region, readMilliseconds: home == .strong ? ordered : 0, writeMilliseconds: ordered)
        }
    }

    /// The region in which an owner makes these calls wait least.
    func bestOwnerRegion(callsByRegion calls: [String: Int]) -> String {
        func cost(_ owner: String) -> Int64 {
            latencies(of: .strong, ownerRegion: owner).reduce(0) {
                // Rounded, so that jitter does not decide between regions that are equally far apart.
                $0 + ($1.writeMilliseconds + 5) / 10 * Int64(calls[$1.region, default: 0] + 1)
            }
        }
        return regions.min { cost($0) < cost($1) } ?? ""
    }
}
