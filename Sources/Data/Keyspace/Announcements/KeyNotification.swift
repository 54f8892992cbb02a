/// Keyspace notifications. Commands emit their own events; those of a peer's frame are derived from its records.
import A2Base
import A2CRDT

extension ExecutionContext {
    @inline(__always)
    public mutating func notify(_ kind: KeyEvents, event: StaticString, database: Int, key: ByteView) {
        guard audience.events.contains(kind), database < Limits.databasesMax else { return }
        announcements.append(.event(event, kind, database: database, key: key.array))
    }
}

extension KeyHandle {
    @inline(__always)
    public func notify(_ kind: KeyEvents, _ event: StaticString) {
        if !context.pointee.audience.events.isEmpty { notifyNow(kind, event) }
    }

    @inline(never)
    private func notifyNow(_ kind: KeyEvents, _ event: StaticString) {
        context.pointee.notify(kind, event: event, database: database, key: place.key)
    }

    /// DEL with its event.
    @discardableResult
    public func deleteAndNotify() -> Bool {
        guard delete() else { return false }
        notify(.generic, "del")
        return true
    }
}

extension CollectionHandle {
    /// Emits the keyspace notification `event`, and also `del` if the collection is now empty. Call after the change.
    @inline(__always)
    public func notify(_ event: StaticString) {
        if !key.context.pointee.audience.events.isEmpty { notifyNow(event) }
    }

    @inline(never)
    private func notifyNow(_ event: StaticString) {
        key.notify(type.rules.eventClass, event)
        if count == 0 { key.notify(.generic, "del") }
    }
}

/// The events of a peer's frame: one for each kind of change to each key.
struct PeerEvents {
    private let partition: UnsafeMutablePointer<Partition>
    private var changes: [(key: DatabaseKey, existed: Bool, events: [(kind: KeyEvents, name: StaticString)])] = []

    /// Call before the records are applied.
    init(of records: [Record], in partition: UnsafeMutablePointer<Partition>, at nowMilliseconds: Int64) {
        self.partition = partition
        var places: [DatabaseKey: Int] = [:]
        for case .key(let cell, let delta) in records {
            let key = DatabaseKey(database: cell.database, key: cell.key)
            let place = places[key] ?? changes.count
            if place == changes.count { changes.append((key, isThere(key, nowMilliseconds), [])) }
            places[key] = place
            for event in delta.events(at: cell)
            where !changes[place].events.contains(where: { ByteView($0.name) == ByteView(event.name) }) {
                changes[place].events.append(event)
            }
        }
    }

    /// Emits the events. Call after the records have been applied.
    func notify(_ context: inout ExecutionContext) {
        for (key, existed, events) in changes {
            let exists = isThere(key, context.nowMilliseconds)
            key.key.withView { name in
                if exists, !existed { context.notify(.new, event: "new", database: key.database, key: name) }
                for event in events where exists {
                    context.notify(event.kind, event: event.name, database: key.database, key: name)
                }
                if existed, !exists { context.notify(.generic, event: "del", database: key.database, key: name) }
            }
        }
    }

    private func isThere(_ key: DatabaseKey, _ nowMilliseconds: Int64) -> Bool {
        key.key.withView {
            partition.pointee.shownType(
                database: key.database, key: $0, hash: partition.pointee.hash(of: $0), nowMilliseconds: nowMilliseconds)
        } != nil
    }
}

extension Delta {
    /// The keyspace events of the originating command, as far as they can be inferred from the record.
    public func events(at cell: DatabaseKey) -> [(kind: KeyEvents, name: StaticString)] {
        if cell.part == .whole { return [] }
        let isElement = cell.part == .element
        var events =
            isElement ? eventOfValue(at: cell).map { [(kind: cell.type.rules.eventClass, name: $0)] } ?? [] : []
        if let deadline = newDeadline ?? base?.deadline {
            let persists = deadline == Lifetime.never
            events.append(
                cell.type.rules.hasExpiringFields && isElement
                    ? (.hash, persists ? "hpersist" : "hexpire") : (.generic, persists ? "persist" : "expire"))
        }
        return events
    }

    private func eventOfValue(at cell: DatabaseKey) -> StaticString? {
        let sets = base != nil
        let adds = increment != nil
        guard sets || adds || clears || patches != nil else { return nil }
        let rules = cell.type.rules
        if rules.hasStreamCells, !cell.element.withView(StreamName.isOfEntry) { return nil }
        if sets { return (cell.element.first == ListName.before ? rules.prependEvent : nil) ?? rules.writeEvent }
        return (adds ? rules.incrementEvent : nil) ?? (patches != nil ? rules.patchEvent : nil) ?? rules.removeEvent
    }
}
