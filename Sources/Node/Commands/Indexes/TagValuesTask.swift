/// The work of FT.TAGVALS.
import A2Base
import A2NodeState
import A2RESP
import A2Search

final class TagValuesTask: IndexTask {
    private let field: Int
    private let memory: RequestMemory
    private var seen: Set<[UInt8]> = []
    private var tags: [[UInt8]] = []
    private var footprintBytes = 0

    init(field name: ByteView, _ index: SearchIndex, _ setting: Setting) throws(CommandError) {
        guard let field = index.schema.fields.firstIndex(where: { $0.name == name.array }) else {
            throw .fixed("No such field")
        }
        guard case .tag = index.schema.fields[field].kind else { throw .fixed("Not a tag field") }
        self.field = field
        memory = RequestMemory(setting.node)
        super.init(index, setting)
    }

    private func add(_ tag: [UInt8]) {
        guard seen.insert(tag).inserted else { return }
        tags.append(tag)
        footprintBytes += 2 * tag.count + 96
    }

    override func visit(_ slice: PartSlice, _ visit: PartitionVisit, pass: Int) throws(CommandError) -> Int {
        slice.forEachTag(in: field) { add($0.array) }
        if footprintBytes > memory.temporaryBytesMax { throw memory.refusal }
        return slice.end
    }

    override func writeFindings(to bytes: inout ByteBuffer) throws(CommandError) { bytes.append(words: tags) }

    override func addFindings(from reader: inout ByteReader) throws(CommandError) { reader.words().forEach(add) }

    override func writeReply(to reply: inout ReplyWriter, randomWord: UInt64) throws(CommandError) {
        reply.set(tags.count)
        for tag in tags { reply.bulk(bytes: tag) }
    }
}
