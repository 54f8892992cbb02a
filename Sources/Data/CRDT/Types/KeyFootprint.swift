/// The memory usage of a key's state, estimated from its array capacities without querying the allocator.
import A2Base

extension KeyState {
    public var footprintBytes: Int {
        cell.patches.reduce(footprintBytesWithoutOperations) { bytes, patch in
            countVisit()
            return bytes + patch.ownedBytes
        }
    }

    /// `footprintBytes` without the memory of the patches' operations, so that it needs no scan of the patches.
    public var footprintBytesWithoutOperations: Int {
        MemoryLayout<KeyState>.size + cell.footprintBytes + lifetime.marks.storageBytes
    }
}

extension Cell {
    fileprivate var footprintBytes: Int {
        var bytes = bases.storageBytes + patches.storageBytes + runs.storageBytes + resets.storageBytes
        for base in bases { bytes += base.value.storageBytes }
        return bytes
    }
}

extension Patch {
    public var footprintBytes: Int { MemoryLayout<Patch>.stride + ownedBytes }

    /// The heap bytes of this patch's operations, excluding the patch's own slot in the list of patches.
    public var ownedBytes: Int { operations.reduce(operations.storageBytes) { $0 + $1.footprintBytes } }
}

extension PatchOperation {
    fileprivate var footprintBytes: Int {
        switch self {
        case .append(let bytes), .overwrite(_, let bytes), .raise(let bytes), .replace(let bytes): bytes.storageBytes
        case .overwriteBits(_, let pairs): pairs.storageBytes
        case .setBit: 0
        }
    }
}

extension Array {
    /// Heap bytes: a header and the elements, or none for an empty array.
    var storageBytes: Int { capacity == 0 ? 0 : 32 + capacity * MemoryLayout<Element>.stride }
}
