/// Where the types of NodeParts meet those of Keyspace.
import A2Base
import A2CRDT
import A2Keyspace
import A2RESP

extension Arguments {
    /// The argument as a value to store. A large argument already has its own block, which is retained for the value
    /// instead of being copied.
    @inlinable @inline(__always)
    public func value(_ index: Int) -> NewValue {
        guard let block = block(index) else { return .bytes(self[index]) }
        block.retain()
        return .block(block)
    }
}

extension CommandError {
    public init(_ failure: IncrementFailure) {
        switch failure {
        case .wrongType: self = .wrongType
        case .notANumber: self = .notInteger
        case .overflow: self = .overflow
        }
    }
}

extension CommandSpec {
    /// How much of a cold key a call needs.
    public func need(of spec: KeySpec, in arguments: Arguments) -> ValueNeed {
        guard flags.contains(.ignoresValues) else { return .whole }
        guard flags.contains(.write) else { return .none }
        let readsValue =
            spec.use == nil
            && (3..<max(arguments.count, 3)).contains { index in
                Self.optionsThatRead.contains { arguments.isWord(index, $0) }
            }
        return readsValue ? .whole : .toReplace
    }

    /// The options with which SET reads the key's former value.
    private static let optionsThatRead: [StaticString] = ["get", "ifeq", "ifne", "ifdeq", "ifdne"]
}

extension PartitionArray {
    /// The partitions of this array that hold the keys of the partitions `named`. A strong keyspace has all keys in
    /// partition 0.
    @inline(__always)
    public func holding(_ named: PartitionSet) -> PartitionSet { isSingle ? PartitionSet(0) : named }

    public func index(of key: WaitedKey) -> Int { isSingle ? 0 : key.partition }
}

extension SessionToken {
    /// Whether this node's copy of the partition has all writes that the token demands of it. The partition must be
    /// locked.
    public func isCovered(by partition: UnsafeMutablePointer<Partition>) -> Bool {
        folded.stamps.allSatisfy { partition.pointee.causal.isBehindFence($0) }
            && writes[partition.pointee.index]?.stamps.allSatisfy { partition.pointee.causal.hasPassed($0) } != false
    }
}

extension ClusterRecords {
    /// `hash` is the stored hash, whose partition must be locked.
    public init(reading hash: KeyHandle) {
        var fields: [String: String] = [:]
        hash.peekCollection()?.forEach { field in field.withBytes { fields[field.name.string] = $0.string } }
        self.init(fields: fields)
    }

    /// Writes these fields into the stored hash, and deletes those that are empty here.
    public func write(to hash: KeyHandle) {
        for (name, value) in fields.sorted(by: { $0.key < $1.key }) {
            name.withBytes { name in
                guard !value.isEmpty else {
                    _ = hash.makeCollection(.hash)?.remove(name)
                    return
                }
                value.withBytes { hash.makeCollection(.hash)?.elementToChange(name).set(.bytes($0)) }
            }
        }
    }
}

extension LibraryCatalog {
    /// Reads the stale libraries from the stored hash without running them. The caller locks its partition. `examined`
    /// are libraries that the caller has just run and stored, so that they need no second examination.
    public func update(from stored: CollectionHandle?, examined: [Library], loadedScripts: Int, generation: UInt64) {
        update(examined: examined, loadedScripts: loadedScripts, generation: generation) { fields, visit in
            func read(_ element: CollectionElement) {
                let stamp = stored?.stamp(of: element) ?? .zero
                element.withBytes { visit(element.name.string, stamp, $0) }
            }
            if let fields {
                for field in fields { field.withBytes { stored?.visit(named: $0, read) } }
            } else {
                stored?.forEach(read)
            }
        }
    }
}
