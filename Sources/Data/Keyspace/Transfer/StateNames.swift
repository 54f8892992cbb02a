/// The cells that a state lists, as salted hashes of their names. A join takes any other cell for deleted.
///
/// A state leaves out the cells that its receiver has, and sends a hash of each name instead. Release 0.11 reads only
/// `sharedHash`, under which a client can give two names the same hash. The deletion of one would then go unnoticed. So
/// the sender follows each of these hashes with a secret one, and begins the slice with a mark that says so. Release
/// 0.11 takes the mark and the secret hashes for names that it does not have, also when it replays the state from a log.
import A2Base
import A2CRDT

struct StateNames {
    private enum Expected {
        /// The sender runs release 0.11, which sends no mark.
        case onlyHash
        case firstOfPair, secondOfPair
    }

    private let salt: UInt64
    private var expected = Expected.onlyHash
    /// Never iterated, so the set's order does not matter.
    private var hashes: Set<UInt64> = []
    private var hasSharedHashes = false

    init(salt: UInt64) { self.salt = salt }

    var count: Int { hashes.count }

    /// Adds a cell that the state has in full.
    mutating func insert(_ place: CellPlace) { hashes.insert(Self.secretHash(of: place, salt: salt)) }

    /// Adds the next hash in the state. Call for each one, in order.
    mutating func insert(hash: UInt64) {
        if hash == Self.pairMark(salt: salt) {
            expected = .firstOfPair
            return
        }
        switch expected {
        case .onlyHash:
            hasSharedHashes = true
            hashes.insert(hash)
        case .firstOfPair: expected = .secondOfPair
        case .secondOfPair:
            hashes.insert(hash)
            expected = .firstOfPair
        }
    }

    func contains(_ place: CellPlace) -> Bool {
        hashes.contains(Self.secretHash(of: place, salt: salt))
            || hasSharedHashes && hashes.contains(StateExport.nameHash(place, salt: salt))
    }

    static func pairMark(salt: UInt64) -> UInt64 { salt ^ 0x7061_6972_7061_6972 }

    /// SipHash, with the salt as its key. Peers must agree on this hash, so a change needs another `pairMark`.
    static func secretHash(of place: CellPlace, salt: UInt64) -> UInt64 {
        var fingerprint = Fingerprint(key: (salt, 0))
        fingerprint.begin(place)
        return UInt64(truncatingIfNeeded: fingerprint.finish())
    }
}
