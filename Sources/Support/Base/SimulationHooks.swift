/// The simulated process in which the calling code runs. A release build never has one.
import A2CIntrinsics

open class SimulationHooks {
    /// See `workLimit`.
    public var hasSmallLimits = false
    /// Gets the name of each `probe`, on the thread that has reached it.
    public var onProbe: (StaticString) -> Void = { _ in }
    /// See `trapOnPoison`.
    public var poison: Poison?
    /// Takes the place of the handler of fatal signals.
    public var onTrap: () -> Void = {}
    private let mutations: Mutations
    private let letOthersRun: () -> Void
    private var heldLocks: [UnsafeRawPointer] = []

    public init(mutations: Mutations, letOthersRun: @escaping () -> Void) {
        self.mutations = mutations
        self.letOthersRun = letOthersRun
    }

    /// The simulator keeps the object alive while it is set.
    @inline(__always)
    public static var current: SimulationHooks? {
        get {
            #if DEBUG
                a2_simulation_hooks().pointee.map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
            #else
                nil
            #endif
        }
        set { a2_simulation_hooks().pointee = newValue.map { Unmanaged.passUnretained($0).toOpaque() } }
    }

    /// All simulated threads share one real thread, so none may block on a mutex that another holds.
    func enter(lock: UnsafeRawPointer) {
        while heldLocks.contains(lock) { letOthersRun() }
        heldLocks.append(lock)
    }

    func leave(lock: UnsafeRawPointer) { heldLocks.removeAll { $0 == lock } }

    fileprivate func flags(of type: ObjectIdentifier) -> UInt64 { mutations.flags[type] ?? 0 }
}

/// A size at which work is divided. A simulation may choose `small`, so that little data exercises the code for large
/// data.
@inline(always)
public func workLimit(_ usual: Int, small: Int) -> Int {
    SimulationHooks.current?.hasSmallLimits == true ? small : usual
}

/// Simulates a bug: a simulated process crashes when it works on these bytes.
public struct Poison: Sendable {
    public enum Carrier: Sendable { case frame, nameInState }

    public let bytes: [UInt8]
    public let carrier: Carrier

    public init(_ text: String, in carrier: Carrier = .frame) {
        bytes = Array(text.utf8)
        self.carrier = carrier
    }
}

@inline(always)
public func trapOnPoison(in bytes: ByteView, _ carrier: Poison.Carrier) {
    guard let hooks = SimulationHooks.current, let poison = hooks.poison, poison.carrier == carrier else { return }
    if bytes.raw.indices.contains(where: { bytes.raw[$0...].starts(with: poison.bytes) }) { hooks.onTrap() }
}

/// The rules that a simulated process leaves out, so that a test can show that each is needed.
public struct Mutations: Sendable {
    fileprivate var flags: [ObjectIdentifier: UInt64] = [:]

    public init() {}

    public func adding<Rules: OptionSet>(_ rules: Rules) -> Mutations where Rules.RawValue: BinaryInteger {
        var sum = self
        sum.flags[ObjectIdentifier(Rules.self), default: 0] |= UInt64(rules.rawValue)
        return sum
    }
}

extension OptionSet where RawValue: BinaryInteger {
    /// Empty outside a mutation test.
    @inline(__always)
    public static var injected: Self {
        Self(rawValue: RawValue(SimulationHooks.current?.flags(of: ObjectIdentifier(Self.self)) ?? 0))
    }
}
