/// The connections of one loop by slot. A poller token holds the slot and the low bits of the client id, so that a
/// stale event for a closed connection finds none.
import A2Base
import A2Commands
import A2NodeState

final class ConnectionTable {
    private(set) var slots: [UnsafeMutablePointer<ClientConnection>?] = []
    private var freeSlots: [Int] = []
    private(set) var count = 0
    private(set) var socketCount = 0

    private static let slotBits: UInt64 = 24

    /// The table owns the connection from then on.
    func insert(_ place: UnsafeMutablePointer<ClientConnection>) {
        let slot = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(nil) }
        place.pointee.slot = slot
        slots[slot] = place
        count += 1
        if place.pointee.hasSocket { socketCount += 1 }
    }

    func remove(_ slot: Int) {
        guard let place = slots[slot] else { return }
        slots[slot] = nil
        freeSlots.append(slot)
        count -= 1
        if place.pointee.hasSocket { socketCount -= 1 }
        place.deinitialize(count: 1)
        place.deallocate()
    }

    @inline(__always)
    subscript(slot: Int) -> UnsafeMutablePointer<ClientConnection>? {
        slot < slots.count ? slots[slot] : nil
    }

    /// Nil if the client has disconnected.
    subscript(address: ClientAddress) -> UnsafeMutablePointer<ClientConnection>? {
        self[address.slot].flatMap { $0.session.pointee.id == address.client ? $0 : nil }
    }

    static func token(slot: Int, client: UInt64) -> UInt64 {
        UInt64(slot) | client << slotBits
    }

    /// The token's slot, if its connection still exists.
    @inline(__always)
    func slot(of token: UInt64) -> Int? {
        let slot = Int(token & (1 << Self.slotBits - 1))
        guard let connection = self[slot] else { return nil }
        return connection.session.pointee.id << Self.slotBits == token & ~(1 << Self.slotBits - 1) ? slot : nil
    }
}
