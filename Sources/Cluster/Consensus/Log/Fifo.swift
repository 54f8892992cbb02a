/// A queue with indexed access, whose first element is removed in constant amortized time.

struct Fifo<Element> {
    private var slots: [Element?] = []
    private var head = 0

    var count: Int { slots.count - head }
    var isEmpty: Bool { head == slots.count }
    var first: Element? { isEmpty ? nil : slots[head] }

    subscript(offset: Int) -> Element? { offset >= 0 && offset < count ? slots[head + offset] : nil }

    mutating func append(_ element: Element) { slots.append(element) }

    mutating func removeFirst() {
        slots[head] = nil
        head += 1
        guard head * 2 >= slots.count else { return }
        slots.removeFirst(head)
        head = 0
    }

    mutating func keepFirst(_ kept: Int) { slots.removeLast(count - kept) }
}

extension Fifo: Sendable where Element: Sendable {}
