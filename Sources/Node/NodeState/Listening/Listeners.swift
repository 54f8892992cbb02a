/// The clients that subscribe, track keys or block, what the peers' clients wait for, and the Redis replicas.
import A2Base
import A2Keyspace
import A2Options
import Synchronization

public struct Listeners: ~Copyable, Sendable {
    public let audience = Audience()
    public let interest = PeerInterest()
    public let channels: ChannelTable
    public let tracking: TrackingTable
    public let replicas: RedisReplicas
    @usableFromInline let byPartition: [PartitionListeners]

    init(_ partitions: PartitionArray, _ clientEvents: ClientEvents) {
        channels = ChannelTable(clientEvents, interest)
        tracking = TrackingTable(audience)
        replicas = RedisReplicas(audience)
        byPartition = (0..<Slots.partitionCount).map { PartitionListeners(partitions[$0]) }
    }

    @inlinable @inline(__always)
    public subscript(partition: Int) -> PartitionListeners { byPartition[partition] }

    func adopt(_ settings: Settings) {
        let events = KeyEvents(letters: settings.text(.notifyKeyspaceEvents)) ?? []
        audience.events =
            events.isDisjoint(with: [.onKeyChannel, .onEventChannel])
            ? [] : events.union(settings.flag(.notifyFromPeers) ? .fromPeers : [])
        interest.turnMilliseconds.store(Int64(settings.integer(.popTurnMilliseconds)), ordering: .relaxed)
        tracking.keysMax.store(settings.integer(.trackingTableMaxKeys), ordering: .relaxed)
    }
}
