/// The work of FT.DROPINDEX.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2RESP
import A2Search

/// Drops an index and, with DD, its documents. With spread data, each node that runs a part of the command removes the
/// definition itself instead of waiting for replication, so that the client's next command does not still find the
/// index.
final class DropTask: IndexTask {
    private let deletesDocuments: Bool
    /// The keys of the current index part that remain to be deleted. Documents that arrive meanwhile are kept.
    private var remainingKeys: [[UInt8]] = []
    /// The end position that the current part had when its keys were listed.
    private var listedEnd = 0

    init(_ arguments: Arguments, _ index: SearchIndex, _ setting: Setting) throws(CommandError) {
        deletesDocuments = arguments.count > 2 && arguments.isWord(2, "dd")
        // Some clients send an empty word in place of DD.
        guard arguments.count == 2 || arguments.count == 3 && (deletesDocuments || arguments[2].isEmpty) else {
            throw .syntax
        }
        super.init(index, setting)
    }

    override var passCount: Int { deletesDocuments ? 1 : 0 }
    override var removesDefinition: Bool { true }

    override func visit(_ slice: PartSlice, _ visit: PartitionVisit, pass: Int) throws(CommandError) -> Int {
        if remainingKeys.isEmpty {
            remainingKeys = slice.keys
            listedEnd = slice.end
        }
        let count = min(remainingKeys.count, max(visit.bucketsMax / 4, 1))
        if awaitsColdValues(of: remainingKeys.suffix(count), visit) { return slice.start }
        for _ in 0..<count {
            remainingKeys.removeLast().withView { name in
                let key = visit.key(name, database: DerivedIndex.database)
                if key.type == index.documentType { key.deleteAmongOthers() }
            }
        }
        return remainingKeys.isEmpty ? listedEnd : slice.start
    }
}
