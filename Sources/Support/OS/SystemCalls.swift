/// Everything that a node asks of its machine, so that a simulator can take the place of Linux.
///
/// The functions of this module call `simulated` if there is one. In a release build it is the constant nil, and the
/// branches disappear. Results follow CLinux: a negative number is a negated errno.
import A2Base

public protocol SystemCalls: AnyObject {
    var wallNanoseconds: Int64 { get }
    var monotonicNanoseconds: Int64 { get }
    var rawNanoseconds: Int64 { get }
    /// Each simulated process has its own `SystemClock.clusterLead`.
    var clusterLead: ClockLead? { get set }
    func randomBytes(_ count: Int) -> [UInt8]

    var environment: [String: String] { get }
    var coreCount: Int { get }
    func startThread(name: String, stackBytes: Int, _ body: @escaping () -> Void) -> Int
    func join(thread: Int)
    func sleep(microseconds: Int)
    /// The two operations of a futex.
    func sleep(on word: UnsafeRawPointer)
    func wakeOne(on word: UnsafeRawPointer)
    func exit(_ status: Int32) -> Never
    func openSignals() -> Int32
    func nextSignal() -> Int32
    /// All simulated processes share the real one, so the simulator counts what each has allocated.
    var residentBytes: Int { get }
    /// For memory that does not come from malloc.
    func noteAllocation(changeBytes: Int)
    /// Records a real mapping, so that the simulator can free it when the process ends. `bytes` is nil after an unmap.
    func noteMapping(at base: UnsafeMutableRawPointer, bytes: Int?)

    func close(_ descriptor: Int32) -> Int32
    func makePoller() -> Int32
    /// Adds or changes the descriptor, or removes it if there is no interest.
    func watch(_ descriptor: Int32, in poller: Int32, for interest: PollEvent?) -> Int32
    /// A negative timeout never expires.
    func wait(in poller: Int32, countMax: Int, timeoutNanoseconds: Int64) -> [PollEvent]
    /// Each token is a descriptor. Returns the flags that are ready for each.
    func poll(_ interests: [PollEvent], timeoutMilliseconds: Int) -> [UInt32]
    func makeEvent() -> Int32
    func setEvent(_ descriptor: Int32, isSignalled: Bool) -> Int32

    /// The IP address of a host name; nil if it has none.
    func resolve(_ name: String) -> String?
    func listen(port: UInt16) -> Int32
    func accept(_ listener: Int32) -> Int32
    func beginConnecting(to address: String) -> Int32
    func makeSocketPair() -> (Int32, Int32)
    func receive(_ socket: Int32, into bytes: UnsafeMutableRawPointer, count: Int, consumes: Bool) -> Int
    func send(_ socket: Int32, parts: [UnsafeRawBufferPointer]) -> Int
    func shutdown(_ socket: Int32, includesInput: Bool) -> Int32
    func pendingError(_ socket: Int32) -> Int32
    func sendCounters(_ socket: Int32) -> Socket.SendCounters?
    func address(of socket: Int32, isLocal: Bool) -> String

    func open(_ path: String, for opening: RawFile.Opening) -> Int32
    func length(_ file: Int32) -> Int
    func home(_ file: Int32) -> UInt64
    func read(_ file: Int32, at offset: Int?, into bytes: UnsafeMutablePointer<UInt8>, count: Int) -> Int
    /// Appends if there is no offset.
    func write(_ file: Int32, _ bytes: ByteView, at offset: Int?) -> Int
    func resize(_ file: Int32, to length: Int, mayShrink: Bool) -> Int32
    func sync(_ file: Int32) -> Int32
    func lock(_ file: Int32, exclusively: Bool) -> Int32
    func map(_ file: Int32, length: Int) -> UnsafeMutableRawPointer
    func rename(_ old: String, to new: String) -> Int32
    func remove(_ path: String) -> Int32
    func makeDirectory(_ path: String) -> Int32
    func syncDirectory(_ path: String) -> Int32
    func list(_ path: String, error: inout Int32) -> [String]?
    var diskSpace: (freeBytes: Int, totalBytes: Int) { get }
}

public final class SystemHooks: SimulationHooks {
    fileprivate unowned let calls: any SystemCalls

    public init(_ calls: any SystemCalls, mutations: Mutations) {
        self.calls = calls
        super.init(mutations: mutations) { [unowned calls] in calls.sleep(microseconds: 500) }
    }
}

@inline(__always)
var simulated: (any SystemCalls)? {
    #if DEBUG
        (SimulationHooks.current as? SystemHooks)?.calls
    #else
        nil
    #endif
}
