/// A key's last access, which OBJECT reads, RESTORE sets and RENAME preserves.
import A2Base

extension KeyHandle {
    /// Makes the key as recently used as the one that `accessWord` was read from.
    public func setAccess(_ accessWord: UInt32) { shownEntry?.access = accessWord }

    /// Sets the idle time. Does nothing under an LFU policy.
    public func setIdle(seconds: Int64) {
        let access = context.pointee.access
        guard !access.countsFrequency, let entry = shownEntry else { return }
        entry.access = access.word(idleSeconds: seconds)
    }

    /// Sets the frequency counter. Does nothing unless the policy is LFU.
    public func setFrequency(_ counter: UInt8) {
        let access = context.pointee.access
        guard access.countsFrequency, let entry = shownEntry else { return }
        entry.access = access.word(frequency: UInt32(counter))
    }
}
