/// The record of a crash, as the crashed process wrote it. It has no values, but may name a key.
///
/// Each line is a field and its value. The signal handler writes the first group, and `CrashReporter` adds the second if it can.
///
///     time UNIX-MS    signal NAME    thread NAME    sender PID    invariant FILE:LINE    command NAME    keyspace NAME
///     frame PARTITION STAMP    culprit (frame PARTITION STAMP | key DATABASE HEX | keyspace NAME)    repeated yes
///
///     release NUMBER    key DATABASE HEX: the first of the frame    at CODE: one line for each frame of the stack
import A2Base
import A2CRDT
import A2Execution

public struct CrashNote {
    private(set) var text: String

    init(_ text: String) { self.text = text }

    subscript(field: String) -> String? {
        text.split(separator: "\n").first { $0.hasPrefix(field + " ") }.map { String($0.dropFirst(field.count + 1)) }
    }

    mutating func add(_ field: String, _ value: String) { text += "\(field) \(value)\n" }

    public var culprit: Culprit? { self["culprit"].flatMap(Self.culprit) }

    private static func culprit(_ text: String) -> Culprit? {
        let words = text.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        if words.count == 2, words[0] == "keyspace" { return .keyspace(name: words[1]) }
        guard words.count == 3, let number = Int(words[1]) else { return nil }
        if words[0] == "key" { return [UInt8](hexadecimal: words[2]).map { .key(database: number, name: $0) } }
        return UInt64(words[2]).map { .write(partition: number, stamp: Stamp(rawValue: $0)) }
    }

    /// The signal, the thread and its activity, as a sentence without a subject. `namesKeys` is false for a health
    /// finding, because a key's name may be a session token.
    func summary(namesKeys: Bool) -> String {
        let thread = "\(self["signal"] ?? "a signal") in the thread \(self["thread"] ?? "?")"
        if let sender = self["sender"] { return "got \(thread) from process \(sender)" }
        var tasks = [self["command"].map { "the command " + $0 }]
        if let name = self["keyspace"] {
            tasks.append(Culprit.keyspace(name: name).description)
        } else {
            tasks.append(
                self["frame"].flatMap { Self.culprit("frame " + $0) }.map { describe($0, namesKeys: namesKeys) })
            if case .key? = culprit { tasks.append(namesKeys ? culprit?.description : "a key") }
        }
        let work = tasks.compactMap(\.self).joined(separator: " and ")
        return "crashed with \(thread)" + (work.isEmpty ? "" : ", which was working on " + work)
            + (self["invariant"].map { "; the invariant at \($0) was violated" } ?? "")
    }

    private func describe(_ write: Culprit, namesKeys: Bool) -> String {
        guard namesKeys, case .key(let database, let name)? = self["key"].flatMap({ Self.culprit("key " + $0) }) else {
            return write.description
        }
        return write.described(key: DatabaseKey(database: database, key: name))
    }

    /// Tells the operator how to start without the culprit. Nil unless the previous process has crashed on the same
    /// one.
    var advice: String? {
        guard self["repeated"] != nil, let culprit else { return nil }
        let (subject, effect) =
            switch culprit {
            case .write: (describe(culprit, namesKeys: true), "go on without that write")
            case .key:
                (culprit.description, "delete that key from the cluster (DUMP it first where it is still served)")
            case .keyspace: (culprit.description, "serve all other keys")
            }
        return "\(subject) has crashed this node twice, so it stays down. To \(effect), start each node that crashes "
            + "with \(culprit.remedy) and its usual options; see a2 help crashes"
    }
}
