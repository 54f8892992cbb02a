/// COPY and RENAME: the source's visible state, written anew under the destination's name.
import A2Base

extension KeyHandle {
    /// Writes this key's value and deadline to `destination`, replacing whatever is there. This key must exist.
    public func copy(to destination: KeyHandle) {
        let change: DeadlineChange = deadlineMilliseconds.map { .at(milliseconds: $0) } ?? .none
        let isRaw = liveEntry()?.entry.isRaw ?? false
        switch peek() {
        case .missing: return
        case .wrongType:
            peekCollection()?.copy(to: destination)
            return
        case .shared(let block):
            // Both keys hold the one block until either changes it.
            block.retain()
            destination.set(.block(block), deadline: change)
        case .bytes(let view):
            // Views into a partition are invalidated by the next write to it.
            var value = ByteBuffer(capacity: view.count + 1)
            value.append(view)
            destination.set(.bytes(value.view), deadline: change)
        case .integer(let number):
            var value = ByteBuffer(capacity: 24)
            value.append(decimal: number)
            destination.set(.bytes(value.view), deadline: change)
        }
        if isRaw { destination.liveEntry()?.entry.isRaw = true }
    }
}

extension CollectionHandle {
    fileprivate func copy(to destination: KeyHandle) {
        let deadline = collection.deadline
        defer { if let deadline { destination.setDeadline(milliseconds: deadline) } }
        if destination.takePrepared() != nil { return }
        guard let copy = destination.replace(withEmpty: type) else { return }
        var position: UInt64? = 0
        while let at = position {
            position = visit(from: at) { element in
                let deadline: DeadlineChange = element.deadlineMilliseconds.map { .at(milliseconds: $0) } ?? .none
                if case .shared(let block) = element.value {
                    block.retain()
                    return copy.elementToChange(element.name).set(.block(block), deadline: deadline)
                }
                element.withBytes { copy.elementToChange(element.name).set(.bytes($0), deadline: deadline) }
            }
        }
    }
}
