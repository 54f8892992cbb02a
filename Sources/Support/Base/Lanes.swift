/// Threads among which one other thread divides a bounded piece of work, while it waits for them.

public struct Lanes {
    /// Calls `body` for each lane below `count` concurrently, and returns when all have finished.
    public typealias Runner = (_ count: Int, _ body: (_ lane: Int) -> Void) -> Void

    public let count: Int
    private let runner: Runner

    /// The calling thread does all the work.
    public static var one: Lanes { Lanes(count: 1) { count, body in (0..<count).forEach(body) } }

    public init(count: Int, runner: @escaping Runner) {
        self.count = count
        self.runner = runner
    }

    /// Calls `body` for each item below `itemCount`. A lane takes its items one after another, so it can have its own
    /// scratch space. No other thread is woken unless there are at least two lanes with `itemsPerLaneMin` items.
    @inline(__always)
    public func forEach(_ itemCount: Int, itemsPerLaneMin: Int = 1, _ body: (_ item: Int, _ lane: Int) -> Void) {
        let used = min(count, itemCount / itemsPerLaneMin)
        guard used > 1 else {
            for item in 0..<itemCount { body(item, 0) }
            return
        }
        runner(used) { lane in
            for item in stride(from: lane, to: itemCount, by: used) { body(item, lane) }
        }
    }
}
