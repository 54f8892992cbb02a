/// The thread that reads the log for peers that have fallen out of the backlog. The peer thread sends what it reads.
///
/// The service reads only on request, and each link requests one chunk at a time, so memory is bounded by one chunk per
/// peer and one batch. A segment stays open while it is read, since a snapshot may remove it meanwhile. Any failure
/// only ends the reading for that peer, which then catches up by state transfer.
import A2Base
import A2OS
import A2Replication
import A2Storage

final class LogServing: Sendable {
    private enum Request: Sendable {
        case read(link: Int, LogRead)
        case end(link: Int)
    }

    private let requests: Mailbox<Request>
    private let answers: Mailbox<PeerThreadMessage>
    private let store: Store

    /// The thread lives as long as the process.
    init(_ store: Store, answeringTo peers: PeerControl) throws(SystemError) {
        self.store = store
        answers = peers.mailbox
        requests = Mailbox(try WakeUp())
        _ = try Thread.start(name: "a2-log-reader") { [self] in run() }
    }

    func read(link: Int, _ read: LogRead) { requests.post(.read(link: link, read)) }

    func end(link: Int) { requests.post(.end(link: link)) }

    private func run() {
        var readers: [Int: LogFrameReader] = [:]
        while true {
            for request in requests.waitAndTakeAll() {
                switch request {
                case .end(let link): readers[link] = nil
                case .read(let link, let read):
                    let outcome = self.read(read, &readers[link])
                    answers.post(.logRead(link: link, outcome))
                }
            }
        }
    }

    private func read(_ read: LogRead, _ reader: inout LogFrameReader?) -> LogReadOutcome {
        do throws(LogReadFailure) {
            if reader?.position != read.from {
                reader = try store.frames(from: read.from, entryBytesMax: read.entryBytesMax)
            }
            guard let reader else { return .failed("no reader") }
            var frames = ByteBuffer(capacity: 64 << 10)
            try reader.read(of: read.origin, upTo: read.upTo, bytesWanted: read.bytesWanted, into: &frames)
            return .read(LogChunk(frames: frames.array, next: reader.position))
        } catch {
            reader = nil
            switch error {
            case .gap, .replaced, .recovered: return .failed(error.description)
            case .storage, .ended, .unreadable: return .failed(error.description + ". Check the disk")
            }
        }
    }
}
