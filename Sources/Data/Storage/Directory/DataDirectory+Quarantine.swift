/// The quarantine files, which hold the writes that a node skips and the keys that it drops. `Quarantine` defines their
/// format.
import A2Base

extension DataDirectory {
    /// The contents of the quarantine file; empty if there is no such file, as on most nodes.
    public func readQuarantine() throws(StorageError) -> [UInt8] { try read(FileNames.quarantine) ?? [] }

    public func writeQuarantine(_ text: [UInt8]) throws(StorageError) { try write(text, to: FileNames.quarantine) }

    public func readRecords(of skipped: Culprit) throws(StorageError) -> [UInt8]? {
        try read(Self.fileName(of: skipped))
    }

    /// Saves the records of a skipped write in a file of their own. Nil removes the file.
    public func writeRecords(_ records: [UInt8]?, of skipped: Culprit) throws(StorageError) {
        if let records { return try write(records, to: Self.fileName(of: skipped)) }
        try disk.remove(FileNames.join(path, Self.fileName(of: skipped)))
        try disk.syncDirectory(path)
    }

    public static func fileName(of skipped: Culprit) -> String {
        "skipped-" + String(skipped.value.map { $0.isNumber ? $0 : "-" })
    }

    private func read(_ name: String) throws(StorageError) -> [UInt8]? {
        guard try disk.exists(name, in: path) else { return nil }
        return withExtendedLifetime(try disk.copy(of: FileNames.join(path, name))) { $0.view.array }
    }

    private func write(_ bytes: [UInt8], to name: String) throws(StorageError) {
        try bytes.withView { (bytes) throws(StorageError) in
            try disk.replace(FileNames.join(path, name), in: path, with: bytes)
        }
    }
}
