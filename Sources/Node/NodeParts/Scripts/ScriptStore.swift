/// Script state shared by all threads of a node: the texts cached by EVAL, and the current long-running script.
import A2Base
import A2CRDT
import A2Consensus
import A2Options
import Synchronization

/// The storage for SCRIPT LOAD and FUNCTION LOAD: two hashes in one partition of a system database. Logging, snapshots,
/// replication and repair treat them like any hash, so the last writer of a name wins.
public enum StoredCode {
    /// SHA-1 → text.
    case scripts
    /// Name in lower case → text.
    case libraries

    public static let database = Limits.codeDatabase
    public static let partition = Slots.partition(of: scripts.key)

    public var key: ByteView { self == .scripts ? ByteView("{a2}scripts") : ByteView("{a2}libraries") }
}

public enum ScriptKind: Sendable {
    case script, function

    /// The error for a client that has waited too long for a running script.
    public var busy: CommandError {
        self == .script
            ? .fixed("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")
            : .fixed("BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.")
    }
}

/// The script on the script thread.
public struct LongScript: Sendable {
    public let kind: ScriptKind
    public let words: [[UInt8]]
    public let user: [UInt8]
    public let startMilliseconds: Int64

    public init(_ kind: ScriptKind, _ arguments: Arguments, by user: User?, startMilliseconds: Int64) {
        self.user = user?.name ?? []
        self.kind = kind
        words = arguments.words
        self.startMilliseconds = startMilliseconds
    }
}

public final class ScriptStore: Sendable {
    private struct Texts {
        var scripts: [ScriptHash: Script] = [:]
        var oldestFirst: ArraySlice<ScriptHash> = []
        var bytes = 0
        /// The cached scripts that came only with forwarded requests, and not with an EVAL of this node's own clients.
        var brought: Set<ScriptHash> = []
    }

    private let texts = Guarded(Texts())
    private let changes = Atomic<UInt64>(1)
    public let libraries = LibraryCatalog()
    /// The total memory of all threads' Lua states.
    public let memoryBytes = Atomic<Int>(0)
    public let long = Guarded<LongScript?>(nil)
    /// SCRIPT KILL sets it, and the script thread clears it before its next script.
    public let isKilled = Atomic<Bool>(false)
    /// The running script of each strong keyspace. It is listed once it has exceeded the time that an event loop would
    /// allow.
    public let strong = Guarded<[KeyspaceID: (kind: ScriptKind, isKilled: Bool)]>([:])
    /// The overdue scripts that this node's clients have sent to strong keyspaces, by request slot.
    private let overdue = Guarded<[UInt64: LongScript]>([:])
    private let busyThreshold = Atomic<Int64>(0)
    /// The process is shutting down, and no script may delay it.
    public let isClosed = Atomic<Bool>(false)
    /// The source keys of the command that the script thread is running in parts; empty if there is none. A loop reads
    /// them when that thread reserves partitions.
    public let copiedKeys = Guarded<Set<[UInt8]>>([])
    /// How long a script may run on an event loop before it has to move to the script thread.
    public let loopTicksMax = Atomic<UInt64>(.max)
    public let ticksMax = Atomic<UInt64>(.max)
    private let luaBytesMax = Atomic<Int>(0)

    private static let bytesMax = 16 << 20
    private static let bytesPerScript = 200

    public init() {}

    public func adopt(_ settings: Settings, _ rate: TickRate) {
        let onLoop = settings.integer(.busyReplyThreshold)
        let inTotal = settings.integer(.scriptTimeLimit)
        busyThreshold.store(Int64(min(onLoop, 1 << 40)), ordering: .relaxed)
        loopTicksMax.store(rate.ticks(microseconds: min(max(onLoop, 1), 50) * 1000), ordering: .relaxed)
        ticksMax.store(inTotal == 0 ? .max : rate.ticks(microseconds: inTotal * 1000), ordering: .relaxed)
        luaBytesMax.store(settings.flag(.scripts) ? settings.memoryShares.bytes(for: .scripts) : 0, ordering: .relaxed)
    }

    /// The memory limit for the Lua state of one thread; nil where scripts are turned off.
    public var memoryBytesMax: Int? {
        let bytes = luaBytesMax.load(ordering: .relaxed)
        return bytes > 0 ? bytes : nil
    }

    /// Rises with each change of the stored scripts or libraries. While it is unchanged, a thread may run its compiled
    /// code without checking the stored texts.
    public var generation: UInt64 { changes.load(ordering: .relaxed) }

    /// Marks these libraries as stale, and raises `generation`. Call it after a change of the stored texts, before
    /// `StoredCode.partition` is unlocked.
    public func noteChange(of changed: LibraryCatalog.Selection) {
        libraries.markStale(changed)
        changes.add(1, ordering: .relaxed)
    }

    /// Like `noteChange(of:)`, for the contents of an `Announcement.changed` in `StoredCode.database`.
    public func noteChange(key: [UInt8], type: ValueType?, element: [UInt8]?) {
        guard key.withView({ $0 == StoredCode.libraries.key }) else { return noteChange(of: .fields([])) }
        guard type == .hash, let element else { return noteChange(of: .all) }
        noteChange(of: .fields([String(decoding: element, as: UTF8.self)]))
    }

    public func find(_ hash: ScriptHash) -> Script? { texts.withLock { $0.scripts[hash] } }

    public var evaluated: (count: Int, bytes: Int) { texts.withLock { ($0.scripts.count, $0.bytes) } }

    /// Caches a script from EVAL, so that EVALSHA finds it until it is evicted. `isBrought` says that it came with a
    /// forwarded request.
    public func remember(_ script: Script, isBrought: Bool = false) {
        texts.withLock { texts in
            if !isBrought { texts.brought.remove(script.hash) }
            guard texts.scripts.updateValue(script, forKey: script.hash) == nil else { return }
            if isBrought { texts.brought.insert(script.hash) }
            while texts.bytes > Self.bytesMax, let oldest = texts.oldestFirst.popFirst() {
                texts.brought.remove(oldest)
                texts.bytes -= (texts.scripts.removeValue(forKey: oldest)?.text.count ?? 0) + Self.bytesPerScript
            }
            texts.oldestFirst.append(script.hash)
            texts.bytes += script.text.count + Self.bytesPerScript
        }
    }

    /// Caches the `texts` of a forwarded request, and returns whether its scripts are known here. The sender includes
    /// the texts only after this node has asked for them.
    public func knows(_ hashes: [[UInt8]], afterAdding texts: [[UInt8]]) -> Bool {
        for text in texts {
            if let script = text.withView({ try? Script($0, ScriptHash(of: $0)) }) { remember(script, isBrought: true) }
        }
        return !texts.isEmpty || hashes.allSatisfy { $0.withView { ScriptHash(digits: $0) }.flatMap(find) != nil }
    }

    /// Removes the cached scripts that came only with forwarded requests. Call when another node has flushed the loaded
    /// scripts, because a copy left here by a forwarded EVALSHA would keep running. Call before `noteChange`, so that
    /// the threads drop their compiled code too.
    public func removeBrought() {
        texts.withLock { texts in
            let brought = exchange(&texts.brought, with: [])
            for hash in brought {
                texts.bytes -= (texts.scripts.removeValue(forKey: hash)?.text.count ?? 0) + Self.bytesPerScript
            }
            texts.oldestFirst.removeAll(where: brought.contains)
        }
    }

    public func removeAll() {
        texts.withLock { $0 = Texts() }
        noteChange(of: .fields([]))
    }

    /// Kills the long-running script if it belongs to one of these users, so that it cannot keep the operator from
    /// revoking the user.
    public func kill(ofUsers names: ArraySlice<[UInt8]>) {
        long.withLock { if let user = $0?.user, names.contains(user) { isKilled.store(true, ordering: .relaxed) } }
    }

    public var isAnyLong: Bool { long.withLock { $0 != nil } || strong.withLock { !$0.isEmpty } }

    /// `busy-reply-threshold`.
    public var busyMilliseconds: Int64 { busyThreshold.load(ordering: .relaxed) }

    public var overdueStrong: LongScript? {
        overdue.withLock { $0.values.min { $0.startMilliseconds < $1.startMilliseconds } }
    }

    public func setOverdueStrong(_ script: LongScript?, slotKey: UInt64) { overdue.withLock { $0[slotKey] = script } }

    /// Marks the running scripts of this kind as killed, in that strong keyspace or, if it is nil, in all. Returns
    /// whether there were any.
    public func killStrong(_ kind: ScriptKind, in keyspace: KeyspaceID? = nil) -> Bool {
        strong.withLock { scripts in
            let ids = scripts.filter { $0.value.kind == kind && $0.key == (keyspace ?? $0.key) }.keys
            for id in ids { scripts[id]?.isKilled = true }
            return !ids.isEmpty
        }
    }

    /// SCRIPT KILL and FUNCTION KILL.
    public func kill(_ kind: ScriptKind) throws(CommandError) {
        if killStrong(kind) { return }
        let overdue = overdueStrong.flatMap { $0.kind == kind ? nil : $0.kind }
        try long.withLock { (long) throws(CommandError) in
            guard let running = long?.kind else {
                throw overdue?.busy ?? .fixed("NOTBUSY No scripts in execution right now.")
            }
            guard running == kind else { throw running.busy }
            isKilled.store(true, ordering: .relaxed)
        }
    }
}
