/// A queue with indexed access, whose first element is removed in constant amortized time.

public struct Fifo<Element> {
    private var slots: [Element?] = []
    private var head = 0

    public init() {}

    public var count: Int { slots.count - head }
    public var isEmpty: Bool { head == slots.count }
    public var first: Element? { isEmpty ? nil : slots[head] }

    public subscript(offset: Int) -> Element? { offset >= 0 && offset < count ? slots[head + offset] : nil }

    public mutating func append(_ element: Element) { slots.append(element) }

    public mutating func removeFirst() {
        slots[head] = nil
        head += 1
        guard head * 2 >= slots.count else { return }
        slots.removeFirst(head)
        head = 0
    }

    public mutating func keepFirst(_ kept: Int) { slots.removeLast(count - kept) }
}

extension Fifo: Sendable where Element: Sendable {}
