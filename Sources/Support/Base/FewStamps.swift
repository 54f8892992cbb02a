/// A list of stamps that is stored inline while it is short. Holds a frame's dependencies.

public struct FewStamps: Sendable {
    // With an `InlineArray` here, every copy of a frame's header would go through the runtime.
    private var first: (Stamp, Stamp, Stamp, Stamp) = (.zero, .zero, .zero, .zero)
    private var others: [Stamp]?
    public private(set) var count = 0

    @inline(__always)
    public init() {}

    public init(_ stamps: [Stamp]) {
        for stamp in stamps { append(stamp) }
    }

    @inline(__always)
    public mutating func append(_ stamp: Stamp) {
        switch count {
        case 0: first.0 = stamp
        case 1: first.1 = stamp
        case 2: first.2 = stamp
        case 3: first.3 = stamp
        case 4: others = [stamp]
        default: others?.append(stamp)
        }
        count += 1
    }

    @inline(__always)
    public subscript(index: Int) -> Stamp {
        switch index {
        case 0: first.0
        case 1: first.1
        case 2: first.2
        case 3: first.3
        default: (others ?? [])[index - 4]
        }
    }

    /// Not for the hot path.
    public var array: [Stamp] { (0..<count).map { self[$0] } }
}

extension FewStamps: Equatable {
    public static func == (left: FewStamps, right: FewStamps) -> Bool { left.array == right.array }
}

extension FewStamps: ExpressibleByArrayLiteral {
    public init(arrayLiteral elements: Stamp...) { self.init(elements) }
}
