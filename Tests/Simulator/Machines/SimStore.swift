/// A volume that all machines have mounted, for their backups. It fails as an object store does.
import A2Base
import A2Storage
import Glibc

public final class SimStore {
    public enum Trouble: CaseIterable, Sendable {
        case away, slow, full
        /// An upload fails, and is completed later, after the attempts that followed it.
        case late
    }

    public static let path = "/store"

    public let disk = SimDisk(seed: 0)
    /// The store's current fault; nil if it works. It affects only `machine`, or all machines if that is nil.
    public var trouble: (kind: Trouble, machine: Int?)? {
        didSet { disk.capacityBytes = trouble?.kind == .full ? disk.usedBytes : .max }
    }
    /// Complete objects cannot be deleted.
    public var keepsObjects = false
    private var lateObjects: [(path: String, bytes: [UInt8])] = []

    public init() { try? disk.makeDirectory(Self.path, permissions: 0) }

    /// Returns a new store with a copy of each complete object, without the unfinished uploads.
    public func copy() -> SimStore {
        let copy = SimStore()
        for path in disk.paths where !path.hasSuffix(".tmp") { copy.put(disk.bytes(of: path), at: path) }
        return copy
    }

    public func put(_ bytes: [UInt8]?, at path: String) {
        for slash in path.indices.dropFirst() where path[slash] == "/" {
            try? disk.makeDirectory(String(path[..<slash]), permissions: 0)
        }
        disk.setBytes(bytes, of: path)
    }

    public func completeLateUploads() {
        for (path, bytes) in exchange(&lateObjects, with: []).reversed() { put(bytes, at: path) }
    }

    func has(_ kind: Trouble, on machine: SimMachine) -> Bool {
        trouble?.kind == kind && (trouble?.machine ?? machine.number) == machine.number
    }

    func postpone(_ unfinished: String, as path: String) {
        lateObjects.append((path, disk.bytes(of: unfinished) ?? []))
    }
}
