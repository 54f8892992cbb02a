/// Reads back the RESP replies that handlers have written, for a protocol that translates them.
import A2Base
import A2Commands
import A2RESP

struct ReplyCollector: ~Copyable {
    private var unparsed = ByteBuffer(capacity: 256)
    private var parser = ReplyParser()
    /// The reply bytes of the request under way.
    private var replyBytes = 0

    private static let replyBytesMax = 64 << 20
    private static let bufferBytesKept = 16 << 10

    var memoryBytes: Int { unparsed.capacity }

    /// Empties the writer, and calls `each` with every complete reply. False if the replies are too large or malformed.
    mutating func take(from writer: inout ReplyWriter, _ each: (ReplyValue) -> Void) -> Bool {
        replyBytes += writer.outputBytes
        guard !writer.hasOverflowed, replyBytes <= Self.replyBytesMax else { return false }
        if writer.isContiguous {
            unparsed.append(writer.buffer.view)
            writer.consume(writer.buffer.count) { _ in }
        } else {
            // Lift the writer's memory limit: the bytes only move to another buffer, and `replyBytesMax` bounds them.
            let limit = writer.admits.take()
            unparsed.append(writer.takeAll())
            writer.admits = limit
        }
        writer.buffer.shrink(to: Self.bufferBytesKept)
        while !unparsed.isEmpty {
            switch parser.next(&unparsed) {
            case .incomplete: return true
            case .failure: return false
            case .reply(let reply): each(reply)
            }
        }
        return true
    }

    /// Call between requests.
    mutating func startOver() {
        replyBytes = 0
        unparsed.shrink(to: Self.bufferBytesKept)
    }
}
