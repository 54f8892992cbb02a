/// Lifetime marks as JSON and as text, and back from JSON.
import A2Base
import A2CRDT
import A2ToolSupport

extension LifetimeMark.Flags {
    fileprivate static let names: [(flag: Self, name: String)] = [
        (.birth, "birth"), (.expire, "expire"), (.kept, "kept"), (.spansLives, "spans-lives"),
        (.replacesSettled, "replaces-settled"),
    ]

    func shown(deadline: Int64) -> String {
        var parts = contains(.birth) ? ["created"] : []
        if contains(.expire) {
            parts.append(deadline == Lifetime.never ? "persist" : "expire" + LogText.until(deadline))
        } else if contains(.kept) {
            parts.append("kept" + LogText.until(deadline))
        }
        return parts.joined(separator: ", ")
    }
}

extension JSONWriter {
    /// Writes a mark's fields. A zero stamp is left out: it means that the mark belongs to a record, and has the stamp
    /// of its frame.
    mutating func mark(_ mark: LifetimeMark) {
        if !mark.dot.isZero { field("stamp", mark.dot) }
        flags(mark.flags)
        guard mark.hasDeadline else { return }
        if mark.deadline == Lifetime.never { field("persist", true) } else { field("expires-ms", mark.deadline) }
        if !mark.life.isZero { field("life", mark.life) }
    }

    mutating func removals(_ removals: [MarkRemoval]) {
        array("removes") { json in
            for removal in removals {
                json.object { json in
                    json.field("stamp", removal.dot)
                    json.flags(removal.roles)
                }
            }
        }
    }

    private mutating func flags(_ flags: LifetimeMark.Flags) {
        for (flag, name) in LifetimeMark.Flags.names where flags.contains(flag) { field(name, true) }
    }
}

extension JSONObject {
    func mark() throws(ToolFailure) -> LifetimeMark {
        LifetimeMark(
            dot: try stamp("stamp"), flags: try flags(),
            deadline: has("expires-ms") ? Int64(try integer("expires-ms")) : Lifetime.never,
            life: has("life") ? try stamp("life") : .zero)
    }

    func removals() throws(ToolFailure) -> [MarkRemoval] {
        var removals: [MarkRemoval] = []
        for removal in try objects("removes") {
            removals.append(MarkRemoval(dot: try removal.stamp("stamp"), roles: try removal.flags()))
        }
        return removals
    }

    private func flags() throws(ToolFailure) -> LifetimeMark.Flags {
        var flags: LifetimeMark.Flags = []
        for (flag, name) in LifetimeMark.Flags.names where try self.flag(name) { flags.insert(flag) }
        return flags
    }
}
