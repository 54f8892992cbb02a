/// OBJECT ENCODING reports the encoding that Redis would have chosen, not a2's own, because tools and tests expect it.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2Options

private let embeddedBytesMax = 44

/// The size limits of Redis' compact encodings.
public struct EncodingThresholds: Sendable {
    fileprivate let integers, setEntries, setBytes, hashEntries, hashBytes, sortedSetEntries, sortedSetBytes: Int
    /// The limit for lists: an element count or, if negative, a power-of-two size class in kilobytes.
    fileprivate let listSize: Int

    public init(_ settings: Settings) {
        integers = settings.threshold("set-max-intset-entries")
        setEntries = settings.threshold("set-max-listpack-entries")
        setBytes = settings.threshold("set-max-listpack-value")
        hashEntries = settings.threshold("hash-max-listpack-entries")
        hashBytes = settings.threshold("hash-max-listpack-value")
        sortedSetEntries = settings.threshold("zset-max-listpack-entries")
        sortedSetBytes = settings.threshold("zset-max-listpack-value")
        listSize = settings.threshold("list-max-listpack-size")
    }
}

extension KeyHandle {
    /// The string's numeric value if Redis would encode the string as an integer; otherwise nil.
    public func encodedInteger(isRaw: Bool) -> Int64? {
        switch peek() {
        case .integer(let number): number
        case .bytes(let view): isRaw ? nil : view.canonicalInteger
        case .missing, .wrongType, .shared: nil
        }
    }

    /// The name that OBJECT ENCODING reports. The key must exist.
    public func encodingName(isRaw: Bool, _ thresholds: EncodingThresholds) -> StaticString {
        if let collection = peekCollection() { return collection.encodingName(thresholds) }
        if encodedInteger(isRaw: isRaw) != nil { return "int" }
        if case .bytes(let view) = peek(), view.count <= embeddedBytesMax, !isRaw { return "embstr" }
        return "raw"
    }
}

extension CollectionHandle {
    fileprivate func encodingName(_ thresholds: EncodingThresholds) -> StaticString {
        switch type {
        case .list: isShortList(thresholds.listSize) ? "listpack" : "quicklist"
        case .hash:
            !isSmall(thresholds.hashEntries, thresholds.hashBytes)
                ? "hashtable" : hasFieldDeadlines ? "listpackex" : "listpack"
        case .stream: "stream"
        case .sortedSet: isSmall(thresholds.sortedSetEntries, thresholds.sortedSetBytes) ? "listpack" : "skiplist"
        case .set:
            if count <= thresholds.integers, allSatisfy({ $0.name.canonicalInteger != nil }) {
                "intset"
            } else {
                isSmall(thresholds.setEntries, thresholds.setBytes) ? "listpack" : "hashtable"
            }
        default: "raw"
        }
    }

    private func isSmall(_ entriesMax: Int, _ bytesMax: Int) -> Bool {
        count <= entriesMax
            && allSatisfy { element in
                var isShort = element.name.count <= bytesMax
                if type == .hash { element.withBytes { isShort = isShort && $0.count <= bytesMax } }
                return isShort
            }
    }

    private func isShortList(_ size: Int) -> Bool {
        if size >= 0 { return count <= size }
        // Each element has at least two bytes of overhead.
        var bytes = 7
        let bytesMax = 2048 << -max(size, -5)
        return allSatisfy { element in
            element.withBytes { bytes += $0.count + 2 }
            return bytes <= bytesMax
        }
    }

    private func allSatisfy(_ holds: (CollectionElement) -> Bool) -> Bool {
        var position: UInt64? = 0
        var isTrue = true
        while isTrue, let at = position { position = visit(from: at) { isTrue = isTrue && holds($0) } }
        return isTrue
    }
}
