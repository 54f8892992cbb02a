/// The libraries that a plan recognises by their key names, and where their keys belong.
///
/// A row that is marked as tested is a fact that `Tests/EndToEndTests/Scripts/libraries.py` shows with the real library.
import A2NodeState

/// Where keys belong. The order is that of rising cost.
enum KeyHome: String {
    case crdt = "CRDT"
    case deletionWins = "deletion wins"
    case cache = "cache keyspace"
    case strong

    var isKeyspace: Bool { self == .cache || self == .strong }
}

struct KnownLibrary {
    /// How a key reveals the library, and which prefix then has all of the library's keys.
    enum Sign {
        /// The key begins with this, which is also the prefix.
        case start(String)
        /// The key contains this, and the prefix ends with it.
        case through(String)
        /// The key contains this, and the prefix is what precedes it: the library's namespace, which may be empty.
        case after(String)
    }

    let name: String
    let signs: [Sign]
    let home: KeyHome
    /// The anomaly that the library shows on plain CRDT keys.
    var fault = "nothing"
    /// How its keys begin after the prefix.
    var ownKeys = [""]
    /// The uses of its own keys that do no harm in `home`.
    var toleratedUses: Set<WorkloadSummary.Kind> = []
    /// The setting that gives it a prefix or a database of its own.
    let setting: String
    var isTested = true

    private static let claims: Set<WorkloadSummary.Kind> = [.lock, .queue, .conditionalUpdate, .dependentWrite]
    private static let allUses = claims.union([.acrossSlots])
    private static let logout = "a request undoes a logout"
    private static let jobs = "jobs can run twice"
    private static let staleness = "entries stay stale"

    /// A key belongs to the first library that it reveals.
    static let all = [
        KnownLibrary(
            name: "Django's sessions", signs: [.through("django.contrib.sessions.cache")], home: .deletionWins,
            fault: logout, toleratedUses: [.lock], setting: "SESSION_CACHE_ALIAS with a cache of its own"),
        KnownLibrary(
            name: "Django's cache", signs: [.start(":1:")], home: .crdt, toleratedUses: [.lock],
            setting: "a second alias in CACHES for the locks, with a KEY_PREFIX or a database of its own"),
        KnownLibrary(
            name: "cacheops", signs: [.after("conj:")], home: .cache, fault: staleness,
            ownKeys: ["q:", "conj:", "schemes:", "as:", "c:", "cv:"], toleratedUses: allUses,
            setting: "CACHEOPS_PREFIX, or a database in CACHEOPS_REDIS"),
        KnownLibrary(
            name: "Channels", signs: [.start("asgi")], home: .crdt, toleratedUses: claims,
            setting: "prefix or hosts in the CONFIG of CHANNEL_LAYERS"),
        KnownLibrary(
            name: "Flask-Session", signs: [.start("session:")], home: .deletionWins, fault: logout,
            setting: "SESSION_KEY_PREFIX"),
        KnownLibrary(
            name: "Flask-Limiter", signs: [.start("LIMITS:")], home: .strong, fault: "limits are passed",
            toleratedUses: allUses, setting: "a database in RATELIMIT_STORAGE_URI"),
        KnownLibrary(
            name: "Celery", signs: [.after("_kombu.binding."), .after("unacked_index")], home: .strong, fault: jobs,
            ownKeys: ["_kombu.", "unacked", "celery"], toleratedUses: allUses,
            setting: "global_keyprefix in broker_transport_options, or a database in broker_url"),
        KnownLibrary(
            name: "RQ", signs: [.start("rq:")], home: .strong, fault: jobs, toleratedUses: allUses,
            setting: "a database in its connection"),
        KnownLibrary(
            name: "BullMQ", signs: [.start("bull:")], home: .strong, fault: "jobs are lost",
            toleratedUses: allUses, setting: "the option prefix"),
        KnownLibrary(
            name: "Sidekiq", signs: [.after("stat:processed")], home: .strong, fault: jobs,
            ownKeys: ["queue", "schedule", "retry", "dead", "processes", "stat:"], toleratedUses: allUses,
            setting: "a database in REDIS_URL", isTested: false),
        KnownLibrary(
            name: "PHP's sessions", signs: [.start("PHPREDIS_SESSION:")], home: .deletionWins, fault: logout,
            setting: "prefix or database in session.save_path", isTested: false),
        KnownLibrary(
            name: "Symfony's tags", signs: [.after("\0tags\0"), .after("\u{1}tags\u{1}")], home: .cache,
            fault: staleness, toleratedUses: allUses.subtracting([.lock]), setting: "the namespace of the pool",
            isTested: false),
        KnownLibrary(
            name: "Spring Session", signs: [.start("spring:session:sessions:")], home: .deletionWins, fault: logout,
            setting: "spring.session.redis.namespace", isTested: false),
    ]

    /// The prefix of the library's keys, if this key reveals the library.
    func prefix(revealedBy key: [UInt8]) -> [UInt8]? {
        for sign in signs {
            switch sign {
            case .start(let text): if key.starts(with: text.utf8) { return Array(text.utf8) }
            case .through(let text):
                if let found = key.firstRange(of: text.utf8) { return Array(key[..<found.upperBound]) }
            case .after(let text):
                guard let found = key.firstRange(of: text.utf8), case let namespace = Array(key[..<found.lowerBound]),
                    namespace.last.map(WorkloadSummary.isSeparator) != false,
                    WorkloadSummary.stem(of: key).count >= namespace.count
                else { continue }
                return namespace
            }
        }
        return nil
    }
}
