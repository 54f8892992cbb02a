/// Tracks keys whose stamps do not reveal a remove: those removed without a trace and then recreated by an older write,
/// and those that a state join left unchanged although its sender may have removed writes that never arrived here.
///
/// Such a key carries only the older stamp. State transfer would omit it for a peer that has that write but not the
/// remove, and the peer would keep the removed data. So these stamps are remembered as a range while a member may lack
/// the remove, and keys in the range are exported as of the remove's stamp. The range has two spans; the older is
/// dropped once every member has all its removes.
import A2Base
import A2CRDT

struct ResurrectedKeys {
    private struct Span {
        var first = Stamp.distantFuture
        /// The latest remove that had been applied when the last of this span's keys was recreated.
        var removal = Stamp.zero
    }

    /// An upper bound on the stamps of removes that left no trace of their key.
    private(set) var latestRemoval = Stamp.zero
    private var former = Span()
    private var present = Span()

    /// The stamp with which resurrected keys are exported.
    var raised: Stamp { max(former.removal, present.removal) }

    /// The current write has removed a key entirely.
    var hasRemoval = false

    /// Notes that the current write has removed a key entirely. `modified` is the stamp of the key's latest record,
    /// which may be a partial remove with a later stamp than the current write's.
    @inline(__always)
    mutating func noteVanishing(_ modified: Stamp) {
        latestRemoval = max(latestRemoval, modified)
        hasRemoval = true
    }

    /// Records `stamp` as that of a remove if the current write has removed a key entirely. Call when that write is
    /// complete.
    @inline(__always)
    mutating func noteWrite(_ stamp: Stamp) {
        if hasRemoval { noteRemoval(stamp) }
    }

    @inline(never)
    mutating func noteRemoval(_ stamp: Stamp) {
        latestRemoval = max(latestRemoval, stamp)
        hasRemoval = false
    }

    /// Notes the key as resurrected if its stamp is below the latest remove. Call when inserting a key that was absent.
    @inline(__always)
    mutating func noteInsert(_ stamp: Stamp) {
        if stamp < latestRemoval { noteReturn(stamp, after: latestRemoval) }
    }

    @inline(never)
    mutating func noteReturn(_ stamp: Stamp, after removal: Stamp) {
        present.first = min(present.first, stamp)
        present.removal = max(present.removal, removal)
    }

    /// Keys with stamps from this one on were kept, but the latest remove may cover writes to them that never arrived.
    mutating func noteKept(from stamp: Stamp) { noteInsert(stamp) }

    /// Whether a key with this stamp may be a resurrected key.
    @inline(__always)
    func mayContain(_ stamp: Stamp) -> Bool { stamp >= min(former.first, present.first) && stamp < raised }

    /// Drops the older span once `cut` covers its removes. Every member must have applied all writes up to `cut`.
    mutating func settle(_ cut: Stamp) {
        guard cut >= former.removal else { return }
        former = present
        present = Span()
    }
}
