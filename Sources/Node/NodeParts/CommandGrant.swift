/// The grant of the running command; see `MemoryGrant`. The executor returns it after the commit.
import A2Base

public struct CommandGrant {
    /// The node and the command's `ExecutionContext`. They are untyped, so that JSON can compile beside NodeState.
    public typealias Holder = (node: UnsafeRawPointer, context: UnsafeMutableRawPointer)

    /// Each thread may take this much without asking.
    public static var ungrantedBytesMax: Int { 4 << 20 }

    private let holder: Holder
    private let askBudget: (_ bytes: Int, Holder) throws(CommandError) -> Void

    /// `askBudget` should capture nothing, so that a grant allocates no memory.
    public init(_ holder: Holder, askBudget: @escaping (_ bytes: Int, Holder) throws(CommandError) -> Void) {
        self.holder = holder
        self.askBudget = askBudget
    }

    @inline(__always)
    public func grow(to bytes: Int) throws(CommandError) {
        if bytes > Self.ungrantedBytesMax { try askBudget(bytes, holder) }
    }
}

extension CommandError {
    public var isLackOfMemory: Bool { if case .lacksMemory = self { true } else { false } }
}
