/// Answers A2.FILES on a thread of its own, because no loop may wait for the disk.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2Storage

extension FileRequest {
    func answer(on node: Node, log: LogControl?, _ reply: PendingReply) {
        do {
            _ = try Thread.start(name: "a2-files") {
                do { try read(node, log, reply) } catch {
                    reply.complete(failure: "ERR " + ((error as? StorageError)?.withoutAdvice ?? "\(error)"))
                }
            }
        } catch { reply.complete(failure: "ERR \(error)") }
    }

    private func read(_ node: Node, _ log: LogControl?, _ reply: PendingReply) throws {
        let path = node.settings.text(.dataDir)
        switch self {
        case .read(let name, let range):
            let bytes = try LiveDirectory(path).read(name, range)
            reply.complete { $0.bulk(bytes: bytes) }
        case .list(let since):
            // Do not wait for the log on a full disk: the files that were written before it filled are still of use.
            if node.diskGate == nil { _ = log?.awaitFiles(of: node, timeoutMilliseconds: 3000) }
            var directory = LiveDirectory(path, sinceUnixMilliseconds: since)
            let files = try directory.listChanges()
            reply.complete { writer in
                writer.array(files.count)
                for file in files {
                    writer.array(2)
                    writer.bulk(file.path)
                    if let contents = file.contents {
                        writer.bulk(bytes: contents)
                    } else {
                        writer.integer(file.range.count)
                    }
                }
            }
        }
    }
}

extension LogControl {
    /// Waits until all writes that clients have had confirmed are in the files. Returns false on a timeout.
    func awaitFiles(of node: Node, timeoutMilliseconds: Int64) -> Bool {
        // Pause for the strong keyspaces: a voter records a commit up to a tenth of a second after the client's reply.
        MachineFacts.pause(milliseconds: node.cluster.keyspaces.isInUse ? 300 : 10)
        let end = node.backlog.end
        let deadline = SystemClock.monotonicTime + timeoutMilliseconds
        mailbox.post(.sync)
        while !node.isOnDisk(end), SystemClock.monotonicTime < deadline { MachineFacts.pause(milliseconds: 5) }
        return node.isOnDisk(end)
    }
}
