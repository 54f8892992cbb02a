/// The scripts that a node knows, for all its loops, and the way to end those that run.
import Base
import Synchronization

public final class ScriptStore: Sendable {
    private struct Texts {
        var scripts: [ScriptHash: Script] = [:]
        /// Those that came with EVAL, the oldest first: they may go.
        var evaluated: [ScriptHash] = []
        var evaluatedBytes = 0
    }

    private let texts = Guarded(Texts())
    /// Changes when loops have to forget what they have compiled.
    public let generation = Atomic<UInt64>(0)
    /// Scripts under way.
    public let running = Atomic<Int>(0)
    /// Changes when those are to end.
    public let kills = Atomic<UInt64>(0)

    private static let evaluatedBytesMax = 16 << 20

    public init() {}

    /// Of a text that clients send; a known one is not kept twice.
    public func script(of text: ByteView) throws(CommandError) -> Script {
        let hash = ScriptHash(of: text)
        if let known = find(hash) { return known }
        return try Script(text, hash)
    }

    public func find(_ hash: ScriptHash) -> Script? { texts.withLock { $0.scripts[hash] } }

    public var count: Int { texts.withLock { $0.scripts.count } }

    /// Of SCRIPT LOAD: it stays until SCRIPT FLUSH.
    public func keep(_ script: Script) {
        texts.withLock { texts in
            if let index = texts.evaluated.firstIndex(of: script.hash) {
                texts.evaluated.remove(at: index)
                texts.evaluatedBytes -= script.text.count
            }
            texts.scripts[script.hash] = script
        }
    }

    /// Of EVAL: so that EVALSHA finds it for some time.
    public func remember(_ script: Script) {
        texts.withLock { texts in
            guard texts.scripts.updateValue(script, forKey: script.hash) == nil else { return }
            texts.evaluated.append(script.hash)
            texts.evaluatedBytes += script.text.count
            var forgotten = 0
            while texts.evaluatedBytes > Self.evaluatedBytesMax, forgotten + 1 < texts.evaluated.count {
                texts.evaluatedBytes -= texts.scripts.removeValue(forKey: texts.evaluated[forgotten])?.text.count ?? 0
                forgotten += 1
            }
            texts.evaluated.removeFirst(forgotten)
        }
    }

    public func removeAll() {
        texts.withLock { $0 = Texts() }
        generation.add(1, ordering: .relaxed)
    }

    /// SCRIPT KILL. Returns whether any script runs.
    public func killAll() -> Bool {
        if running.load(ordering: .relaxed) == 0 { return false }
        kills.add(1, ordering: .relaxed)
        return true
    }
}
