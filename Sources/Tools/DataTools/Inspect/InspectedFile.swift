/// The kind of a file that `a2 inspect` is given without a verb.
import A2OS
import A2Storage
import A2ToolSupport

public enum InspectedFile {
    /// Also the folder of a strong keyspace, and anything unknown, for which the snapshot's reader has the best error.
    case snapshot
    case rdb
    case segment(dataDirectory: String)
    /// Also one of the directory's small files, such as its manifest.
    case dataDirectory(String)

    public init(_ path: String) throws(ToolFailure) {
        func isDataDirectory(_ path: String) -> Bool { Files.permissions(path + "/identity") != nil }
        if SnapshotOpening.isDirectory(path) {
            let isKeyspace = StrongFolder.exists(at: path, on: SystemDisk()) && !isDataDirectory(path)
            self = isKeyspace ? .snapshot : .dataDirectory(isDataDirectory(path + "/..") ? path + "/.." : path)
            return
        }
        let parent = Files.directory(of: path)
        if path.hasSuffix(".a2l") {
            guard isDataDirectory(parent + "/..") else {
                throw .refused("\(path) is a segment of a log, which can be read only in its data directory")
            }
            self = .segment(dataDirectory: parent + "/..")
        } else if isDataDirectory(parent), ["identity", "MANIFEST", "LOCK"].contains(path.split(separator: "/").last) {
            self = .dataDirectory(parent)
        } else {
            // A pipe can be read only once.
            let beginning = path == "-" || Files.isPipe(path) ? [] : try ByteSource(path: path).peek(64)
            self = SnapshotOpening.isRDB(beginning) ? .rdb : .snapshot
        }
    }
}

extension DataDirectory {
    /// Opens a directory for a tool that only reads it. If its node runs, the files are read as far as they are written.
    static func forInspection(_ path: String, _ tool: Tool, isInUse: inout Bool) throws(StorageError) -> DataDirectory {
        do { return try DataDirectory(path, on: SystemDisk(), for: .reading) } catch {
            guard case .busy = error.kind else { throw error }
            tool.note("\(error.path) is \(error.reason): showing its files as written so far")
        }
        isInUse = true
        return try DataDirectory(path, on: SystemDisk(), for: .watching)
    }
}
