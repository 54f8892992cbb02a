/// A process on a simulated machine: its threads, its descriptors, and the system calls that `OS` passes to it.
import A2Base
import A2CFibers
import A2OS
import A2Storage
import Glibc

/// The hardware, which outlives its processes.
public final class SimMachine {
    public let number: Int
    public var disk: SimDisk
    /// Mounted at `SimStore.path`.
    public var store: SimStore?
    public var coreCount = 1
    /// `environment`, `hasSmallLimits` and `countsMemory` apply only to processes that start after they are set.
    public var environment: [String: String] = [:]
    public var hasSmallLimits = false
    /// Whether processes count their allocations; see `SimProcess.residentBytes`. The sizes of malloc's blocks vary, so
    /// such a run may not replay exactly.
    public var countsMemory = false
    public var syncMicroseconds = 500
    /// A sync of a path with this prefix takes that much longer.
    public var slowSync: (path: String, microseconds: Int)?
    /// No sync returns for a path with this prefix.
    public var stalledPath: String?
    /// The running process has reached its limit of open files.
    public var lacksDescriptors = false
    public var wallOffsetMilliseconds: Int64 = 0
    let network: SimNetwork
    private(set) var uptimeAtStartNanoseconds: Int64
    /// Far from the monotonic clock, on either side, so that a mix-up of the two shows.
    private(set) var rawUptimeAtStartNanoseconds: Int64
    /// The last slew: when it began, how far it goes, and how far the earlier ones went.
    private var lastSlew = (startNanoseconds: Int64(0), totalNanoseconds: Int64(0), formerNanoseconds: Int64(0))

    /// chrony's default limit on the rate of a slew is one part in this many.
    public static let slewDivisor: Int64 = 12

    public init(number: Int, _ network: SimNetwork) {
        self.number = number
        self.network = network
        disk = SimDisk(seed: network.scheduler.random.next())
        uptimeAtStartNanoseconds = Int64(10_000 + network.scheduler.random.below(1_000_000)) * 1_000_000
        rawUptimeAtStartNanoseconds = (number.isMultiple(of: 2) ? 10 : 5000) * 1_000_000_000
    }

    public var unixMilliseconds: Int64 {
        let now = network.scheduler.nowNanoseconds
        return slewed(now) / 1_000_000 + SimProcess.unixStartMilliseconds + wallOffsetMilliseconds
    }

    /// Begins to move the wall clock and the monotonic one gradually, as NTP does. That takes `slewDivisor` times as
    /// long.
    public func slew(milliseconds: Int64) {
        let now = network.scheduler.nowNanoseconds
        lastSlew = (now, milliseconds * 1_000_000, slewed(now) - now)
    }

    /// The simulation's time plus all that has been slewed until then.
    func slewed(_ nanoseconds: Int64) -> Int64 {
        let (start, total, former) = lastSlew
        return nanoseconds + former + total.signum() * min(max(nanoseconds - start, 0) / Self.slewDivisor, abs(total))
    }

    /// Takes time from the monotonic clocks, as a suspension does. Call at the end of a pause of at least that length.
    public func loseUptime(milliseconds: Int64) {
        uptimeAtStartNanoseconds -= milliseconds * 1_000_000
        rawUptimeAtStartNanoseconds -= milliseconds * 1_000_000
    }

    public var host: String { "127.0.1.\(number)" }
}

public final class SimProcess: SystemCalls {
    public enum State: Equatable {
        case running, killed
        case exited(status: Int32)
    }

    public private(set) var state = State.running
    public let environment: [String: String]
    /// Gets each write to standard output or error.
    public var onOutput: (String) -> Void = { _ in }
    /// Runs on the thread that has reached the probe.
    public var onProbe: (StaticString) -> Void {
        get { hooks.onProbe }
        set { hooks.onProbe = newValue }
    }
    /// See `trapOnPoison`.
    public var poison: Poison? {
        get { hooks.poison }
        set { hooks.poison = newValue }
    }
    /// Called when the process traps. A server installs its crash handler here.
    public var onTrap: () -> Void {
        get { hooks.onTrap }
        set { hooks.onTrap = newValue }
    }
    public var onExit: (Int32) -> Void = { _ in }
    let machine: SimMachine
    let scheduler: SimScheduler
    var files: [Int32: (file: DiskFile, path: String)] = [:]
    var readPositions: [Int32: Int] = [:]
    private let mutations: Mutations
    private lazy var hooks = SystemHooks(self, mutations: mutations)
    private var threads: [SimThread] = []
    private var pollables: [Int32: Pollable] = [:]
    private var futexSleepers: [(word: UnsafeRawPointer, thread: SimThread)] = []
    private var mappedBytes: [UnsafeMutableRawPointer: Int] = [:]
    private var pendingSignals: [Int32] = []
    private let signalEvent: SimEvent
    private let account: UnsafeMutablePointer<a2_account>?

    public static let unixStartMilliseconds: Int64 = 1_800_000_000_000

    public init(on machine: SimMachine, mutations: Mutations = Mutations(), main: @escaping () -> Int32) {
        self.machine = machine
        self.mutations = mutations
        environment = machine.environment
        scheduler = machine.network.scheduler
        signalEvent = SimEvent(scheduler)
        account = machine.countsMemory ? .allocate(capacity: 1) : nil
        account?.initialize(to: a2_account(bytes: Self.programBytes, peak_bytes: Self.programBytes))
        machine.lacksDescriptors = false
        hooks.hasSmallLimits = machine.hasSmallLimits
        machine.network.machinesWithoutPower.remove(machine.number)
        _ = startThread(name: "main", stackBytes: 8 << 20) { [self] in exit(main()) }
    }

    deinit { account?.deallocate() }

    // MARK: From outside

    /// How often each thread has run.
    public var wakeUps: [(thread: String, count: Int)] { threads.map { ($0.name, $0.waitCount) } }

    /// The most work that a thread has done without a look at its poller, beyond what its input explains;
    /// see `countVisit`.
    public func visitsInLongestTurn(ofThread name: String) -> Int {
        threads.filter { $0.name == name }.map(\.visitsInLongestTurn).max() ?? 0
    }

    public func send(_ signal: Signals.Signal) {
        pendingSignals.append(signal.rawValue)
        signalEvent.isSignalled = true
    }

    public func setPaused(_ isPaused: Bool) {
        for thread in threads {
            thread.isPaused = isPaused
            if !isPaused, exchange(&thread.hasMissedWakeUp, with: false) { scheduler.wake(thread) }
        }
    }

    /// Ends the process as SIGKILL does: its sockets are closed, and its unsynced writes stay in the machine's cache.
    public func kill() {
        guard state == .running else { return }
        state = .killed
        for thread in threads { thread.destroy() }
        for descriptor in pollables.keys.sorted() { _ = close(descriptor) }
        for (base, bytes) in mappedBytes { munmap(base, bytes) }
        // Closes only this process's files, because other processes may run on the machine.
        for (file, path) in exchange(&files, with: [:]).values { disk(of: path).close(file) }
    }

    /// Kills the process and crashes the disk. The machine sends nothing, not even a reset, until its next process
    /// starts.
    public func losePower() {
        machine.network.machinesWithoutPower.insert(machine.number)
        kill()
        machine.disk.crash()
    }

    // MARK: Time, threads and signals

    public var clusterLead: ClockLead?

    public var wallNanoseconds: Int64 {
        machine.slewed(scheduler.readClock()) + (Self.unixStartMilliseconds + machine.wallOffsetMilliseconds)
            * 1_000_000
    }

    public var monotonicNanoseconds: Int64 { machine.slewed(scheduler.readClock()) + machine.uptimeAtStartNanoseconds }
    public var rawNanoseconds: Int64 { scheduler.readClock() + machine.rawUptimeAtStartNanoseconds }
    public var coreCount: Int { machine.coreCount }

    public func randomBytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in UInt8(scheduler.random.below(256)) } }

    public func startThread(name: String, stackBytes: Int, _ body: @escaping () -> Void) -> Int {
        let thread = SimThread(
            number: scheduler.nextNumber(), name: name, stackBytes: stackBytes, hooks: hooks, body: body)
        thread.account = account
        threads.append(thread)
        scheduler.wake(thread)
        return thread.number
    }

    public func join(thread number: Int) {
        guard let thread = threads.first(where: { $0.number == number }), !thread.hasReturned else { return }
        thread.joiner = scheduler.current
        scheduler.wait(nanoseconds: -1)
    }

    public func sleep(microseconds: Int) { scheduler.wait(nanoseconds: Int64(microseconds) * 1000) }

    public func sleep(on word: UnsafeRawPointer) {
        futexSleepers.append((word, scheduler.current))
        scheduler.wait(nanoseconds: -1)
    }

    public func wakeOne(on word: UnsafeRawPointer) {
        guard let index = futexSleepers.firstIndex(where: { $0.word == word }) else { return }
        scheduler.wake(futexSleepers.remove(at: index).thread)
    }

    public func exit(_ status: Int32) -> Never {
        // A fiber cannot free the stack that it runs on.
        scheduler.after(nanoseconds: 0) { [self] in
            guard state == .running else { return }
            kill()
            state = .exited(status: status)
            onExit(status)
        }
        while true { scheduler.wait(nanoseconds: -1) }
    }

    public func openSignals() -> Int32 { add(signalEvent) }

    public func nextSignal() -> Int32 {
        signalEvent.isSignalled = pendingSignals.count > 1
        return pendingSignals.isEmpty ? 0 : pendingSignals.removeFirst()
    }

    // MARK: Memory

    /// The code, libraries and stacks of a real node.
    private static let programBytes = 35 << 20

    /// A lower bound of `residentBytes`. A fault sets it to imitate memory that is not among the node's own
    /// allocations.
    public var residentBytesMin = 0

    /// What the process has allocated, if its machine `countsMemory`.
    public var residentBytes: Int { max(account?.pointee.bytes ?? 0, residentBytesMin) }

    /// Returns the most that was allocated since the last call.
    public func takePeakBytes() -> Int { account.map { exchange(&$0.pointee.peak_bytes, with: $0.pointee.bytes) } ?? 0 }

    public func noteAllocation(changeBytes: Int) { if let account { a2_account_add(account, changeBytes) } }

    /// Runs `body` without charging its allocations to the process, because the contents of sockets and files are the
    /// kernel's memory.
    func inKernel<Result>(_ body: () -> Result) -> Result {
        let account = a2_account_exchange(nil)
        defer { a2_account_exchange(account) }
        return body()
    }

    public func noteMapping(at base: UnsafeMutableRawPointer, bytes: Int?) { mappedBytes[base] = bytes }

    // MARK: Waiting for descriptors

    private func add(_ pollable: Pollable) -> Int32 {
        let descriptor = Int32(scheduler.nextNumber())
        pollables[descriptor] = pollable
        return descriptor
    }

    public func close(_ descriptor: Int32) -> Int32 {
        inKernel {
            if let (file, path) = files.removeValue(forKey: descriptor) { disk(of: path).close(file) }
            pollables.removeValue(forKey: descriptor)?.close()
        }
        return 0
    }

    public func makePoller() -> Int32 { machine.lacksDescriptors ? -EMFILE : add(SimPoller(scheduler)) }

    public func watch(_ descriptor: Int32, in poller: Int32, for interest: PollEvent?) -> Int32 {
        guard let poller = pollables[poller] as? SimPoller, let target = pollables[descriptor] else { return -EBADF }
        poller.watch(target, for: interest)
        return 0
    }

    public func wait(in poller: Int32, countMax: Int, timeoutNanoseconds: Int64) -> [PollEvent] {
        guard let poller = pollables[poller] as? SimPoller else { preconditionFailure("a wait in a closed poller") }
        scheduler.current.hasEndedTurn = true
        wait(for: [poller], nanoseconds: timeoutNanoseconds) { poller.readiness != 0 }
        return poller.takeEvents(countMax: countMax)
    }

    public func poll(_ interests: [PollEvent], timeoutMilliseconds: Int) -> [UInt32] {
        let targets = interests.map { pollables[Int32($0.token)] ?? Pollable(scheduler) }
        func ready() -> [UInt32] { zip(targets, interests).map { $0.readiness & ($1.flags | ReadyFlags.failure) } }
        let timeout = Int64(Int32(clamping: timeoutMilliseconds)) * 1_000_000
        wait(for: targets, nanoseconds: timeout) { ready().contains { $0 != 0 } }
        return ready()
    }

    /// Other threads get a turn even if a target is ready, as they would on other cores.
    private func wait(for targets: [Pollable], nanoseconds timeout: Int64, until isReady: () -> Bool) {
        if timeout == 0 || isReady() { return scheduler.wait(nanoseconds: 0) }
        let deadline = timeout < 0 ? .max : scheduler.nowNanoseconds + timeout
        let thread = scheduler.current
        repeat {
            for target in targets { target.waiters.append(thread) }
            scheduler.wait(nanoseconds: timeout < 0 ? -1 : deadline - scheduler.nowNanoseconds)
            for target in targets { target.waiters.removeAll { $0 === thread } }
        } while !isReady() && scheduler.nowNanoseconds < deadline
    }

    public func makeEvent() -> Int32 { machine.lacksDescriptors ? -EMFILE : add(SimEvent(scheduler)) }

    public func setEvent(_ descriptor: Int32, isSignalled: Bool) -> Int32 {
        (pollables[descriptor] as? SimEvent)?.isSignalled = isSignalled
        scheduler.preemptSometimes()
        return 0
    }

    // MARK: Sockets

    private func socket(_ descriptor: Int32) -> SimSocket? { pollables[descriptor] as? SimSocket }

    /// Port 0 asks for an unused one.
    private func localAddress(port: Int) -> SimAddress {
        SimAddress(machine: machine.number, port: port == 0 ? 32768 + scheduler.nextNumber() % 32768 : port)
    }

    public func resolve(_ name: String) -> String? { machine.network.names[name]?.host }

    public func listen(port: UInt16) -> Int32 {
        SimListener(localAddress(port: Int(port)), machine.network).map(add) ?? -EADDRINUSE
    }

    public func accept(_ listener: Int32) -> Int32 {
        guard let listener = pollables[listener] as? SimListener else { return -EBADF }
        if machine.lacksDescriptors { return -EMFILE }
        return listener.unaccepted.isEmpty ? -EAGAIN : add(listener.unaccepted.removeFirst())
    }

    public func beginConnecting(to address: String) -> Int32 {
        if machine.lacksDescriptors { return -EMFILE }
        let numbers = address.split { !$0.isNumber }.compactMap { Int($0) }
        guard numbers.count == 5, numbers.starts(with: [127, 0, 1]) else { return -ENETUNREACH }
        let remote = SimAddress(machine: numbers[3], port: numbers[4])
        let socket = SimSocket(from: localAddress(port: 0), to: remote, machine.network)
        socket.connect()
        return add(socket)
    }

    public func makeSocketPair() -> (Int32, Int32) {
        let socket = SimSocket(from: localAddress(port: 0), to: localAddress(port: 0), machine.network)
        return (add(socket), add(socket.makePeer(isImmediate: true)))
    }

    public func receive(_ descriptor: Int32, into bytes: UnsafeMutableRawPointer, count: Int, consumes: Bool) -> Int {
        let received = inKernel {
            socket(descriptor)?.receive(into: bytes, count: count, consumes: consumes) ?? Int(-EBADF)
        }
        scheduler.current.excuse(inputBytes: max(received, 0))
        return received
    }

    public func send(_ descriptor: Int32, parts: [UnsafeRawBufferPointer]) -> Int {
        defer { scheduler.preemptSometimes() }
        return inKernel { socket(descriptor)?.send(parts) ?? Int(-EBADF) }
    }

    public func shutdown(_ descriptor: Int32, includesInput: Bool) -> Int32 {
        socket(descriptor)?.shutdown(includesInput: includesInput)
        return 0
    }

    public func pendingError(_ descriptor: Int32) -> Int32 { socket(descriptor)?.error ?? -EBADF }

    public func sendCounters(_ descriptor: Int32) -> Socket.SendCounters? { socket(descriptor)?.counters }

    public func address(of descriptor: Int32, isLocal: Bool) -> String {
        if let listener = pollables[descriptor] as? SimListener { return listener.address.description }
        return socket(descriptor).map { isLocal ? $0.local : $0.remote }?.description ?? ""
    }
}
