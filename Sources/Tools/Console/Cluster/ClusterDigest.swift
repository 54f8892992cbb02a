/// The result of comparing several nodes' digests, which `:digest` shows.
import A2Base

/// One key that differs between nodes.
struct KeyDifference: Equatable {
    var database: Int
    var key: [UInt8]
    var partition: Int
    var bucket: Int
    var agreement: Agreement
    /// The key's fingerprint on each compared node; nil if the node lacks the key.
    var fingerprints: [String?]
    var nonHolders: Set<Int> = []

    /// The nodes that differ from most holders.
    var outliers: [Int] { AgreementLook(fingerprints: fingerprints, versions: [], nonHolders: nonHolders).outliers }
}

struct DigestReading: Equatable {
    struct Node: Equatable {
        /// The node's index in the reading.
        var index: Int
        /// The digest of all the node's data, as 32 hexadecimal digits.
        var root: String
    }

    var cluster: ClusterReading
    /// The a2 nodes that answered.
    var compared: [Node] = []
    /// The verdict for each partition; empty if fewer than two nodes were compared.
    var partitions: [Agreement] = []
    /// The writes that nodes still lacked at the last sample of the differing partitions.
    var missing: [MissingWrites] = []
    var keys: [KeyDifference] = []
    /// The number of differing keys that are not listed and, below, of differing partitions that were not examined.
    var keysOmitted = 0
    var partitionsOmitted = 0
    /// In a spread cluster, the number of partitions that none of the compared nodes holds.
    var partitionsWithoutCopy = 0
    /// The strong keyspaces whose copies differ. Those in `busyKeyspaces` were being written during the comparison;
    /// those in `differingKeyspaces` were not.
    var busyKeyspaces: [String] = []
    var differingKeyspaces: [String] = []
    /// The strong keyspaces for which a node gave no digest.
    var keyspacesOmitted: [String] = []
    /// The time between the first and the last sample.
    var waitedMilliseconds: Int64 = 0
    /// Ctrl-C has interrupted the comparison, so nothing counts as compared.
    var isInterrupted = false

    func count(_ agreement: Agreement) -> Int {
        if partitions.isEmpty { return agreement == .equal ? Slots.partitionCount : 0 }
        return partitions.count { $0 == agreement }
    }

    /// The worst verdict of the comparison; nil if fewer than two nodes were compared.
    var agreement: Agreement? {
        guard compared.count > 1 else { return nil }
        let worst = max(partitions.max() ?? .equal, keys.map(\.agreement).max() ?? .equal)
        return busyKeyspaces.isEmpty && differingKeyspaces.isEmpty ? worst : max(worst, .inFlight)
    }

    func label(_ node: Int) -> String { cluster.nodes[compared[node].index].label }
}
