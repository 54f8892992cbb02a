/// The descriptors that a simulated thread can wait for, with the rules of epoll.
import A2OS
import Glibc

/// The bits that poll and epoll share.
enum ReadyFlags {
    static let input = UInt32(POLLIN)
    static let output = UInt32(POLLOUT)
    /// Reported whatever the interest.
    static let failure = UInt32(POLLERR | POLLHUP)
    static let endOfInput: UInt32 = 0x2000
    static let edgeTriggered: UInt32 = 1 << 31
}

class Pollable {
    let scheduler: SimScheduler
    var waiters: [SimThread] = []
    fileprivate var watches: [SimPoller.Watch] = []

    init(_ scheduler: SimScheduler) { self.scheduler = scheduler }

    var readiness: UInt32 { 0 }

    func notify(_ flags: UInt32) {
        for watch in watches where watch.mask & flags != 0 { watch.poller.enqueue(watch) }
        for thread in waiters { scheduler.wake(thread) }
        waiters.removeAll(keepingCapacity: true)
    }

    func close() { for watch in watches { watch.poller.watch(self, for: nil) } }
}

/// An eventfd, or the descriptor of the signals.
final class SimEvent: Pollable {
    var isSignalled = false { didSet { if isSignalled { notify(ReadyFlags.input) } } }

    override var readiness: UInt32 { isSignalled ? ReadyFlags.input : 0 }
}

final class SimPoller: Pollable {
    fileprivate final class Watch {
        let poller: SimPoller
        let target: Pollable
        let interest: PollEvent
        var isQueued = false

        init(_ target: Pollable, in poller: SimPoller, for interest: PollEvent) {
            self.poller = poller
            self.target = target
            self.interest = interest
        }

        var mask: UInt32 { interest.flags | ReadyFlags.failure }
        var ready: UInt32 { target.readiness & mask }
    }

    private var queued: [Watch] = []

    override var readiness: UInt32 { queued.contains { $0.ready != 0 } ? ReadyFlags.input : 0 }

    func watch(_ target: Pollable, for interest: PollEvent?) {
        target.watches.removeAll { $0.poller === self }
        queued.removeAll { $0.target === target }
        guard let interest else { return }
        let watch = Watch(target, in: self, for: interest)
        target.watches.append(watch)
        enqueue(watch)
    }

    fileprivate func enqueue(_ watch: Watch) {
        if !exchange(&watch.isQueued, with: true) { queued.append(watch) }
        notify(ReadyFlags.input)
    }

    func takeEvents(countMax: Int) -> [PollEvent] {
        var events: [PollEvent] = []
        queued.removeAll { watch in
            guard events.count < countMax else { return false }
            let ready = watch.ready
            if ready != 0 { events.append(PollEvent(token: watch.interest.token, flags: ready)) }
            watch.isQueued = ready != 0 && watch.interest.flags & ReadyFlags.edgeTriggered == 0
            return !watch.isQueued
        }
        return events
    }
}
