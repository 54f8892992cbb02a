/// The parts of operating a node that need no process: stalled loops, exposed ports and the rate of log lines.
import A2Base
import A2OS
import A2Options
import Testing

@testable import A2Server
@testable import A2ServerParts

@Suite struct OperationsTests {
    @Test("A loop is stalled when it has not turned for longer than a quiet loop takes")
    func loopWatch() {
        var watch = LoopWatch(loopCount: 2, now: MonotonicTime(milliseconds: 1000))
        #expect(watch.look([0, 0], now: MonotonicTime(milliseconds: 1000) + LoopWatch.toleranceMilliseconds).isEmpty)
        #expect(watch.look([1, 0], now: MonotonicTime(milliseconds: 2000)) == [1])
        #expect(watch.isStalled)
        #expect(watch.look([1, 1], now: MonotonicTime(milliseconds: 2300)).isEmpty && !watch.isStalled)
        #expect(watch.look([1, 1], now: MonotonicTime(milliseconds: 2600)) == [0])
        #expect(watch.look([2, 1], now: MonotonicTime(milliseconds: 9000)) == [1])
        #expect(watch.look([2, 1], excusing: [1], now: MonotonicTime(milliseconds: 10_000)) == [0])
    }

    @Test("A frequent event is logged at once, then once an interval with how many were suppressed")
    func limiter() {
        var limiter = LogLimiter(intervalMilliseconds: 100)
        #expect(limiter.note(now: MonotonicTime(milliseconds: 5)) == 0)
        #expect(
            limiter.note(now: MonotonicTime(milliseconds: 6)) == nil
                && limiter.note(now: MonotonicTime(milliseconds: 104)) == nil)
        #expect(limiter.due(now: MonotonicTime(milliseconds: 104)) == 0)
        #expect(limiter.note(now: MonotonicTime(milliseconds: 105)) == 2)
        #expect(limiter.note(now: MonotonicTime(milliseconds: 106)) == nil)
        #expect(
            limiter.due(now: MonotonicTime(milliseconds: 205)) == 1
                && limiter.due(now: MonotonicTime(milliseconds: 305)) == 0)
        #expect(limiter.note(now: MonotonicTime(milliseconds: 305)) == 0)
    }

    @Test("Exposed is what others reach and no password guards")
    func exposure() {
        var settings = Settings()
        let addresses = ["127.0.0.1:1", "[::1]:1", "127.1.2.3:1", "10.0.0.1:1", "[::]:1", "0.0.0.0:1"]
        let refusing = Exposure(addresses: addresses, settings: settings).warning
        #expect(refusing?.addresses == ["10.0.0.1:1", "[::]:1", "0.0.0.0:1"])
        #expect(Exposure(addresses: Array(addresses.prefix(3)), settings: settings).warning == nil)
        settings.set(.protectedMode, .flag(false), from: .standard)
        #expect(Exposure(addresses: addresses, settings: settings).warning?.text != refusing?.text)
        settings.set(.requirepass, .text("x"), from: .standard)
        #expect(Exposure(addresses: addresses, settings: settings).warning == nil)
    }

    @Test("The first reason to stop stays, the most urgent kind wins")
    func stop() throws {
        let stop = try Stop()
        #expect(stop.current.kind == .none)
        stop.ask(.graceful, reason: "one")
        stop.ask(.immediate, reason: "two")
        stop.ask(.graceful, reason: "three")
        #expect(stop.current.kind == .immediate && stop.current.reason == "one")
    }
}
