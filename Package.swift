// swift-tools-version: 6.2
import PackageDescription

/// The modules of Sources, bottom up. A module may import those that it uses and the Swift modules below these, and
/// may use only earlier rows. Tests/TidyTests reads this table and enforces that, because SwiftPM does not.
let modules: [Module] = [
    .c("Support/C/CIntrinsics", .pure),
    .c("Support/C/CCrypto", .pure, links: ["crypto"]),
    .c("Support/C/CLua", .pure, uses: ["CCrypto"], links: ["luajit-5.1", "m"]),
    .c("Support/C/CZlib", .pure, links: ["z"]),
    .c("Support/C/CZstd", .pure, links: ["zstd"]),
    .c("Support/C/CLZF", .pure, links: ["lzf"]),
    .c("Support/C/CXXHash", .pure, links: ["xxhash"]),
    .c("Support/C/CText", .pure, links: ["stemmer", "utf8proc"]),
    .c("Support/C/CLinux", .system),
    .c("Support/C/CUring", .system, links: ["uring"]),
    .c("Support/C/COpenSSL", .system, links: ["ssl", "crypto"]),
    .c("Support/C/CHTTP2", .system, links: ["nghttp2"]),
    .c("Support/C/CYAML", .system, links: ["yaml"]),
    .c("Support/C/CCurl", .system),
    .c("Support/C/CEdit", .system, links: ["edit"]),

    .swift("Support/Base", .pure, .hot, uses: ["CIntrinsics", "CCrypto"]),
    .swift("Support/Options", .pure, .cold, uses: ["Base"]),
    .swift("Support/OS", .system, .hot, uses: ["Base", "CLinux", "CIntrinsics"]),
    .swift("Support/Uring", .system, .hot, uses: ["Base", "CUring"]),
    .swift("Support/Gzip", .pure, .cold, uses: ["CZlib"]),
    .swift("Support/Zstd", .pure, .hot, uses: ["Base", "CZstd"]),
    .swift("Support/TLS", .system, .hot, uses: ["OS", "COpenSSL"]),

    .swift("Data/CRDT", .pure, .hot, uses: ["Base"]),
    .swift("Protocols/RESP", .pure, .hot, uses: ["Base"]),
    .swift("Protocols/RDB", .pure, .hot, uses: ["CRDT", "CLZF"], isOptimizedInTests: false),
    .swift("Protocols/PeerWire", .pure, .hot, uses: ["CRDT", "CIntrinsics"]),
    .swift("Protocols/GRPC", .system, .hot, uses: ["RESP", "CHTTP2"]),
    .swift("Protocols/Health", .pure, .cold, uses: ["Base"]),
    .swift("Protocols/RESPClient", .system, .hot, uses: ["RESP", "Health", "Options", "TLS"]),

    .swift("Cluster/Membership", .pure, .hot, uses: ["PeerWire"]),
    .swift("Cluster/Consensus", .pure, .hot, uses: ["Base"]),
    .swift("Data/Keyspace", .pure, .hot, uses: ["CRDT", "CIntrinsics"]),
    .swift("Data/Backlog", .pure, .hot, uses: ["PeerWire", "CIntrinsics"]),
    .swift("Data/Storage", .system, .hot, uses: ["Backlog", "Consensus", "OS", "Zstd", "CIntrinsics"]),
    .swift("Data/Tier", .system, .hot, uses: ["Keyspace", "OS", "Uring", "CIntrinsics"]),
    .swift("Data/Backup", .system, .cold, uses: ["Storage", "CCurl"]),

    .swift(
        "Node/NodeParts", .pure, .hot,
        uses: ["Backlog", "Membership", "Consensus", "RESP", "RDB", "Health", "Options"]),
    .swift("Node/NodeState", .pure, .hot, uses: ["NodeParts", "Keyspace", "CIntrinsics"]),
    .swift("Node/JSON", .pure, .hot, uses: ["NodeParts", "Keyspace", "CIntrinsics"], isOptimizedInTests: false),
    .swift("Node/Search", .pure, .hot, uses: ["Base", "CIntrinsics", "CText"], isOptimizedInTests: false),
    .swift(
        "Node/Commands", .pure, .hot, uses: ["NodeState", "JSON", "Search", "CLua"],
        isOptimizedInTests: false),
    .swift("Node/KeyCommands", .pure, .hot, uses: ["Commands", "CIntrinsics", "CXXHash"], isOptimizedInTests: false),
    .swift(
        "Node/CollectionCommands", .pure, .hot, uses: ["Commands", "CIntrinsics", "CXXHash"], isOptimizedInTests: false),
    .swift("Node/AdminCommands", .pure, .hot, uses: ["Commands"], isOptimizedInTests: false),
    .swift("Node/AllCommands", .pure, .cold, uses: ["KeyCommands", "CollectionCommands", "AdminCommands"]),
    .swift("Node/Execution", .pure, .hot, uses: ["Commands", "CLua"]),

    .swift("Cluster/Replication", .pure, .hot, uses: ["Execution", "Zstd"]),
    .swift("Cluster/Remote", .pure, .hot, uses: ["Execution"], isOptimizedInTests: false),
    .swift("Cluster/Strong", .pure, .hot, uses: ["Remote"], isOptimizedInTests: false),

    .swift("Server/RedisLink", .system, .hot, uses: ["Remote", "RESPClient"]),
    .swift("Server/Migration", .system, .hot, uses: ["RedisLink", "Strong"]),
    .swift("Server/ServerParts", .system, .hot, uses: ["Execution", "Backup", "Tier", "TLS", "CYAML"]),
    .swift(
        "Server/Server", .system, .hot,
        uses: ["Replication", "Strong", "AdminCommands", "ServerParts", "Migration", "GRPC", "Uring"]),

    .swift("Tools/Client", .system, .hot, uses: ["RESPClient"]),
    .swift("Tools/ToolSupport", .system, .cold, uses: ["RESPClient", "Storage", "Keyspace"]),
    .swift("Tools/DataTools", .system, .hot, uses: ["ToolSupport", "RedisLink", "Strong", "Backup", "Tier"]),
    .swift("Tools/Console", .system, .cold, uses: ["Commands", "ToolSupport", "Gzip", "CEdit"]),
    .swift("Tools/Admin", .system, .cold, uses: ["DataTools", "Migration", "Console", "Gzip"]),
    .swift("Tools/LoadGenerator", .system, .hot, uses: ["ToolSupport", "GRPC"]),
    .swift("Tools/Linearizability", .pure, .hot, uses: ["Base"]),
    .swift("Tools/Bench", .system, .cold, uses: ["LoadGenerator", "Linearizability"]),
    .c("Tools/Guides", .pure),
    .c("Tools/Kubernetes", .pure),
    .swift(
        "Tools/Manual", .system, .cold, uses: ["Admin", "Bench", "Console", "AdminCommands", "Guides", "Kubernetes"]),
    .executable("a2", uses: ["Server", "Manual", "AllCommands"]),

    .testLibrary("TestSupport", uses: ["Base"]),
    .testC("CFibers"),
    .testLibrary("Simulator", uses: ["Replication", "Strong", "Storage", "CFibers", "CIntrinsics"]),
    .testLibrary("Fuzzing/FuzzTargets", uses: ["Simulator", "AllCommands", "RESPClient"]),
    .fuzzer("Fuzzing/Fuzzer", uses: ["FuzzTargets"]),
    .tests("Fuzzing/FuzzTargetTests", uses: ["FuzzTargets", "TestSupport"]),
    .tests("Support/BaseTests", uses: ["Base", "CIntrinsics"]),
    .tests("Support/OptionsTests", uses: ["Options", "TestSupport"]),
    .tests("Support/OSTests", uses: ["OS", "Uring", "TestSupport"]),
    .tests("Protocols/RESPTests", uses: ["RESP", "TestSupport"]),
    .tests("Protocols/RDBTests", uses: ["RDB", "TestSupport"]),
    .tests("Protocols/GRPCTests", uses: ["GRPC", "TestSupport"]),
    .tests("Protocols/RESPClientTests", uses: ["RESPClient", "TestSupport"]),
    .tests("Data/CRDTTests", uses: ["CRDT", "TestSupport"], isOptimizedInTests: true),
    .tests("Data/KeyspaceTests", uses: ["Keyspace", "TestSupport"]),
    .tests("Data/StorageTests", uses: ["Simulator", "TestSupport", "CIntrinsics"]),
    .tests("Data/TierTests", uses: ["Tier", "TestSupport"], isInShortSuite: false),
    .tests("Node/CommandsTests", uses: ["AllCommands", "Replication", "Strong", "TestSupport"]),
    .tests("Cluster/ConsensusTests", uses: ["Simulator", "TestSupport"]),
    .tests("Cluster/ReplicationTests", uses: ["Simulator", "TestSupport"]),
    .tests("Cluster/SimulatorTests", uses: ["Simulator", "TestSupport"], isInShortSuite: false),
    .tests("Server/MigrationTests", uses: ["Migration", "TestSupport"]),
    .tests("Server/ServerTests", uses: ["Server", "TestSupport"]),
    .tests(
        "Server/WholeNodeTests", uses: ["Server", "Admin", "Bench", "Simulator", "TestSupport"], isInShortSuite: false),
    .tests("Tools/ClientTests", uses: ["Client", "TestSupport"], isInShortSuite: false),
    .tests("Tools/DataToolsTests", uses: ["Admin", "TestSupport"]),
    .tests("Tools/BenchTests", uses: ["Bench", "TestSupport"]),
    .tests("Tools/ConsoleTests", uses: ["Console", "TestSupport"]),
    .tests("Tools/ManualTests", uses: ["Manual", "TestSupport"]),
    .tests(
        "EndToEndTests", uses: ["Manual", "Simulator", "TestSupport"],
        excludes: ["Scripts", "Shims"], isInShortSuite: false),
    .tests("SmokeTests", uses: ["TestSupport"]),
    .tests("TidyTests", uses: ["Commands"]),
]

/// Without A2_TESTS, `swift test` is the short suite. `A2_TESTS=all` selects every test, and
/// `A2_TESTS=KeyspaceTests,CRDTTests` all tests of these targets, which are then the only ones that are built.
let selectedTests = Context.environment["A2_TESTS"].flatMap { $0.isEmpty ? nil : $0.split(separator: ",") }

/// The kinds of debug build, which A2_BUILD names. Changing it compiles all Swift modules again.
enum DebugBuild: String {
    /// Optimizes nothing, and compiles each module in one piece, which is fastest from scratch.
    case plain = ""
    /// For editing and for the debugger: compiles only changed files, and describes every variable.
    case incremental
    /// For .ci/full: optimizes the modules in which the simulations spend their time.
    case optimized
    /// Optimizes as a release does, and keeps the assertions.
    case soak
    /// For Tests/Fuzzing/run: like `optimized`, with the counters that guide libFuzzer.
    case fuzz

    static var chosen: DebugBuild {
        guard let chosen = DebugBuild(rawValue: Context.environment["A2_BUILD"] ?? "") else {
            fatalError("A2_BUILD must be incremental, optimized, soak or fuzz")
        }
        return chosen
    }
}

let package = Package(
    name: "a2",
    products: [.executable(name: "a2", targets: ["a2"]), .library(name: "A2Client", targets: ["A2Client"])],
    targets: modules.filter { $0.isBuilt(for: selectedTests) }.map { $0.target(among: modules) }
)

// MARK: From rows to targets

struct Module {
    enum Layer {
        /// No system call, clock, entropy, async or existential, so the simulator can replay it from a seed.
        case pure
        case system
    }

    /// How much the speed of a module matters, and so how much time the optimizer gets for it.
    enum Heat {
        /// Runs for every request, frame or message, or loops over keys or members.
        case hot
        /// Text, options and other code that waits for a person or the network.
        case cold
    }

    enum Kind {
        case c(libraries: [String])
        case library(Heat)
        case executable
        case tests(excluded: [String], isInShortSuite: Bool)
    }

    let path: String
    let kind: Kind
    let uses: [String]
    /// The simulator and the differential tests spend their time here, so `DebugBuild.optimized` includes it.
    var isOptimizedInTests = false

    static func c(_ path: String, _: Layer, uses: [String] = [], links: [String] = []) -> Module {
        Module(path: "Sources/" + path, kind: .c(libraries: links), uses: uses)
    }

    static func swift(_ path: String, _ layer: Layer, _ heat: Heat, uses: [String], isOptimizedInTests: Bool? = nil)
        -> Module
    {
        Module(
            path: "Sources/" + path, kind: .library(heat), uses: uses,
            isOptimizedInTests: isOptimizedInTests ?? (layer == .pure && heat != .cold))
    }

    static func executable(_ path: String, uses: [String]) -> Module {
        Module(path: "Sources/" + path, kind: .executable, uses: uses)
    }

    static func testC(_ path: String) -> Module { Module(path: "Tests/" + path, kind: .c(libraries: []), uses: []) }

    static func testLibrary(_ path: String, uses: [String] = []) -> Module {
        Module(path: "Tests/" + path, kind: .library(.cold), uses: uses, isOptimizedInTests: true)
    }

    static func fuzzer(_ path: String, uses: [String]) -> Module {
        Module(path: "Tests/" + path, kind: .executable, uses: uses)
    }

    static func tests(
        _ path: String, uses: [String], excludes: [String] = [], isOptimizedInTests: Bool = false,
        isInShortSuite: Bool = true
    ) -> Module {
        Module(
            path: "Tests/" + path, kind: .tests(excluded: excludes, isInShortSuite: isInShortSuite), uses: uses,
            isOptimizedInTests: isOptimizedInTests)
    }

    func isBuilt(for selectedTests: [Substring]?) -> Bool {
        // It needs libFuzzer.
        if name == "Fuzzer" { return DebugBuild.chosen == .fuzz }
        guard case .tests(_, let isInShortSuite) = kind else { return true }
        return selectedTests.map { $0 == ["all"] || $0.contains(name[...]) } ?? isInShortSuite
    }

    var name: String { String(path.split(separator: "/").last ?? "") }

    /// Libraries get the prefix A2, because their names must differ from all targets of a package that uses A2Client.
    func target(among modules: [Module]) -> Target {
        var reached = Set(uses)
        for module in modules.reversed() where reached.contains(module.name) { reached.formUnion(module.uses) }
        // The linker needs the rows of the command table; see `linkedCommandRows`.
        if case .tests = kind, reached.contains("Commands") { reached.insert("AllCommands") }
        let dependencies = reached.sorted().map { Target.Dependency.target(name: "A2" + $0) }
        return switch kind {
        case .c(let libraries):
            .target(
                name: "A2" + name, dependencies: dependencies, path: path,
                linkerSettings: libraries.map { .linkedLibrary($0) })
        case .library(let heat):
            .target(name: "A2" + name, dependencies: dependencies, path: path, swiftSettings: settings(heat))
        case .executable:
            .executableTarget(name: name, dependencies: dependencies, path: path, swiftSettings: settings(.cold))
        case .tests(let excluded, _):
            .testTarget(
                name: name, dependencies: dependencies, path: path, exclude: excluded, swiftSettings: settings(.cold))
        }
    }

    private func settings(_ heat: Heat) -> [SwiftSetting] {
        [
            .enableUpcomingFeature("ExistentialAny"),
            .enableUpcomingFeature("MemberImportVisibility"),
            .treatAllWarnings(as: .error),
            .unsafeFlags(releaseFlags(heat), .when(configuration: .release)),
            .unsafeFlags(debugFlags(heat), .when(configuration: .debug)),
        ]
    }

    /// Enough for backtraces and profiles. It goes to the frontend, because SwiftPM's later -g overrides the driver's.
    private static let lineTablesOnly = ["-Xfrontend", "-gline-tables-only"]

    private func releaseFlags(_ heat: Heat) -> [String] {
        // This pass only reports data races, which the debug builds do already.
        let withoutRaceCheck = ["-Xllvm", "-sil-disable-pass=send-non-sendable"]
        let common = Self.lineTablesOnly + withoutRaceCheck + ["-enforce-exclusivity=unchecked"]
        return switch heat {
        // One request crosses five modules, and without this flag the calls between them do not inline.
        case .hot: common + ["-cross-module-optimization"]
        case .cold: common + ["-Onone"]
        }
    }

    private func debugFlags(_ heat: Heat) -> [String] {
        // Without threads the compiler writes one object file, and SwiftPM expects one for each source file.
        let wholeModule = [
            "-whole-module-optimization", "-disable-batch-mode", "-no-emit-module-separately-wmo", "-num-threads", "2",
        ]
        let plain = Self.lineTablesOnly + wholeModule
        let assertions = ["-assert-config", "Debug"]
        return switch DebugBuild.chosen {
        case .incremental: []
        case .optimized where isOptimizedInTests: plain + ["-Osize"] + assertions
        case .soak where heat == .hot || isOptimizedInTests: releaseFlags(.hot) + wholeModule + assertions + ["-O"]
        case .fuzz: plain + ["-sanitize=fuzzer"] + (isOptimizedInTests ? ["-Osize"] + assertions : [])
        case .plain, .optimized, .soak: plain
        }
    }
}
