// swift-tools-version: 6.2
import Foundation
import PackageDescription

/// The layers, bottom up. An arrow means "may import"; Tests/TidyTests enforces it, because SwiftPM does not.
///
///     a2 → Server Bench Console Offline Manual
///     Server → Migration Storage        Offline → Migration Storage       Storage → Replication OS Consensus
///     Migration → Core Client
///     Bench → Client Options            Console → Commands Client CEdit   Client → RESP OS Options TLS
///     Server Bench → GRPC → RESP CHTTP2   Server → CYAML   A2Client → Client
///     OS → Base CLinux                  TLS → OS COpenSSL
///     ──── below: no syscalls, no clock, no entropy, no Foundation, no async ────
///     Core Manual → Commands → NodeState CLua CXXHash   NodeState → Engine RDB RESP Replication Options Consensus
///     Engine RDB Replication → CRDT   Consensus CRDT RESP Options → Base → CIntrinsics CCrypto   CLua → CCrypto
let threadSanitizer = ProcessInfo.processInfo.environment["A2_THREAD_SANITIZER"] != nil

/// `A2_DEBUGGER=1 swift build` optimizes nothing and describes every variable. Other builds have line tables only,
/// which is enough for backtraces and profiles, and compiles and links faster.
let isForDebugger = ProcessInfo.processInfo.environment["A2_DEBUGGER"] != nil

/// `A2_UNOPTIMIZED=1` shortens the rebuild after a change in a low module, and slows the tests that search seeds.
let isUnoptimized = isForDebugger || ProcessInfo.processInfo.environment["A2_UNOPTIMIZED"] != nil

/// `A2_WHOLE_MODULE=1` compiles each module in one piece. That shortens a debug build from scratch, as in .ci/run, and
/// lengthens the rebuild after an edit.
let isWholeModule = ProcessInfo.processInfo.environment["A2_WHOLE_MODULE"] != nil

let settings: [SwiftSetting] =
    [
        .swiftLanguageMode(.v6),
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("MemberImportVisibility"),
        .treatAllWarnings(as: .error),
        // One request crosses five modules: without this the calls between them do not inline.
        .unsafeFlags(["-cross-module-optimization", "-enforce-exclusivity=unchecked"], .when(configuration: .release)),
        // ThreadSanitizer does not see the futex inside Synchronization.Mutex: OS/Lock becomes a pthread mutex.
    ] + (threadSanitizer ? [.define("A2_THREAD_SANITIZER")] : [])
    // For the frontend, because SwiftPM's later -g overrides an option of the driver.
    + (isForDebugger ? [] : [.unsafeFlags(["-Xfrontend", "-gline-tables-only"])])
    // Without threads the compiler writes one object file, and SwiftPM expects one for each source file.
    + (isWholeModule
        ? [.unsafeFlags(["-whole-module-optimization", "-num-threads", "2"], .when(configuration: .debug))] : [])

/// The simulator and the differential tests spend their time in these modules, so a debug build optimizes them too.
/// Assertions stay on, and files still compile one by one, so a rebuild after an edit stays short.
/// Storage is not listed: compiled this way by Swift 6.3, a `DataDirectory` does not release its lock when it ends.
let optimizedForTests: Set = [
    "Base", "CRDT", "RESP", "Replication", "Engine", "NodeState", "Commands", "Core", "Simulator", "TestSupport",
    "CRDTTests",
    "Consensus",
]

func settings(of name: String) -> [SwiftSetting] {
    // Their speed does not matter, and optimizing the console would add a tenth to the release build.
    if name == "Console" || name == "Manual" {
        return settings + [.unsafeFlags(["-Onone"], .when(configuration: .release))]
    }
    // In Swift 6.3 this pass crashes on some closures that capture the view of an empty array.
    if name == "Offline" {
        let flags = ["-Xllvm", "-sil-disable-pass=constant-capture-propagation"]
        return settings + [.unsafeFlags(flags, .when(configuration: .release))]
    }
    guard !isUnoptimized, optimizedForTests.contains(name) else { return settings }
    return settings + [.unsafeFlags(["-Osize", "-assert-config", "Debug"], .when(configuration: .debug))]
}

func module(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .target(name: name, dependencies: dependencies, swiftSettings: settings(of: name))
}

func tests(_ name: String, _ dependencies: [Target.Dependency], path: String? = nil) -> Target {
    .testTarget(name: name, dependencies: dependencies, path: path, swiftSettings: settings(of: name))
}

let package = Package(
    name: "a2",
    products: [.executable(name: "a2", targets: ["a2"]), .library(name: "A2Client", targets: ["A2Client"])],
    targets: [
        .target(name: "CIntrinsics"),
        .target(name: "CLinux"),
        .target(name: "CCrypto", linkerSettings: [.linkedLibrary("crypto")]),
        // LuaJIT with its compiler off. Linked dynamically, so that Debian's security updates reach it.
        .target(
            name: "CLua", dependencies: ["CCrypto"],
            linkerSettings: [.linkedLibrary("luajit-5.1"), .linkedLibrary("m")]),
        .target(name: "CXXHash", linkerSettings: [.linkedLibrary("xxhash")]),
        module("Base", ["CIntrinsics", "CCrypto"]),
        module("CRDT", ["Base"]),
        module("RESP", ["Base"]),
        module("Replication", ["Base", "CIntrinsics", "CRDT"]),
        module("Options", ["Base"]),
        module("Consensus", ["Base"]),
        module("Engine", ["Base", "CIntrinsics", "CRDT"]),
        module("RDB", ["Base", "CRDT", "CIntrinsics"]),
        module(
            "NodeState",
            ["Base", "CIntrinsics", "CRDT", "Replication", "Engine", "RDB", "RESP", "Options", "Consensus"]),
        module(
            "Commands",
            [
                "Base", "Consensus", "CIntrinsics", "CLua", "CXXHash", "CRDT", "Replication", "Engine", "RESP",
                "Options",
                "NodeState", "RDB",
            ]),
        module(
            "Core", ["Base", "CLua", "CRDT", "Replication", "RESP", "Engine", "NodeState", "Commands", "Consensus"]),
        module("Manual", ["NodeState", "Commands", "Options"]),
        module("OS", ["Base", "CLinux"]),
        module("Storage", ["Base", "CIntrinsics", "Replication", "OS", "Consensus"]),
        // Linked dynamically, so that Debian's security updates reach it.
        .target(name: "COpenSSL", linkerSettings: [.linkedLibrary("ssl"), .linkedLibrary("crypto")]),
        module("TLS", ["Base", "OS", "COpenSSL"]),
        module("Client", ["Base", "RESP", "OS", "Options", "TLS"]),
        module("A2Client", ["Base", "RESP", "OS", "TLS", "Client"]),
        .target(name: "CHTTP2", linkerSettings: [.linkedLibrary("nghttp2")]),
        .target(name: "CYAML", linkerSettings: [.linkedLibrary("yaml")]),
        module("GRPC", ["Base", "RESP", "CHTTP2"]),
        module("Bench", ["Base", "RESP", "OS", "Options", "TLS", "Client", "GRPC"]),
        .target(name: "CEdit", linkerSettings: [.linkedLibrary("edit")]),
        module("Console", ["Base", "RESP", "OS", "Options", "NodeState", "Commands", "Client", "CEdit"]),
        module(
            "Migration",
            [
                "Base", "CRDT", "Replication", "RESP", "Engine", "NodeState", "RDB", "Commands", "Core", "OS",
                "Options", "TLS", "Client",
            ]),
        module(
            "Offline",
            [
                "Base", "CRDT", "Replication", "RESP", "Engine", "NodeState", "RDB", "Commands", "Core", "OS",
                "Options", "Storage", "TLS", "Client", "Consensus", "Migration",
            ]),
        module(
            "Server",
            [
                "Base", "CRDT", "Replication", "RESP", "Engine", "NodeState", "Commands", "Core", "OS", "Options",
                "Storage", "TLS", "CLinux", "Consensus", "CYAML", "GRPC", "Migration", "Client",
            ]),
        .executableTarget(
            name: "a2",
            dependencies: [
                "Base", "Manual", "OS", "Options", "Client", "Server", "Bench", "Console", "Offline", "GRPC",
            ],
            swiftSettings: settings),

        // Drives real processes; shared by every test target that does.
        .target(name: "TestSupport", path: "Tests/TestSupport", swiftSettings: settings(of: "TestSupport")),
        .testTarget(
            name: "EndToEndTests",
            dependencies: [
                "Base", "Options", "Replication", "NodeState", "Commands", "Simulator", "TestSupport", "RDB",
            ],
            exclude: ["IntendedDifferences.md", "Scripts", "Shims"], swiftSettings: settings),
        .target(
            name: "Simulator",
            dependencies: [
                "Base", "CRDT", "Replication", "RESP", "Engine", "NodeState", "Commands", "Core", "Storage",
                "Consensus",
            ],
            path: "Tests/Simulator", swiftSettings: settings(of: "Simulator")),

        tests("BaseTests", ["Base", "CIntrinsics"]),
        tests("OSTests", ["Base", "OS"]),
        tests("StorageTests", ["Base", "CIntrinsics", "Replication", "OS", "Storage", "Simulator", "TestSupport"]),
        tests("ClientTests", ["Base", "RESP", "OS", "Options", "Client", "TestSupport"]),
        tests("BenchTests", ["Base", "RESP", "OS", "Options", "Client", "Bench", "TestSupport"]),
        tests("ConsoleTests", ["Base", "RESP", "OS", "Options", "Commands", "Client", "Console", "TestSupport"]),
        tests(
            "OfflineTests",
            [
                "Base", "CRDT", "Replication", "RESP", "Engine", "NodeState", "Commands", "Core", "OS", "Options",
                "Storage", "Client", "Offline", "TestSupport", "RDB",
            ]),
        tests("ConsensusTests", ["Base", "Consensus", "Storage", "Simulator", "TestSupport"]),
        tests("GRPCTests", ["Base", "RESP", "GRPC", "TestSupport"]),
        tests("A2ClientTests", ["A2Client", "TestSupport"]),
        tests("RDBTests", ["Base", "RDB"]),
        tests("RESPTests", ["Base", "RESP"]),
        tests("EngineTests", ["Base", "CRDT", "Engine", "TestSupport"]),
        tests("CRDTTests", ["Base", "CRDT", "TestSupport"]),
        tests(
            "CommandsTests",
            [
                "Base", "CRDT", "RESP", "Replication", "Engine", "Options", "NodeState", "RDB", "Commands", "Core",
                "Consensus",
                "TestSupport",
            ]),
        tests("ManualTests", ["NodeState", "Commands", "Manual", "Options", "TestSupport"]),
        tests("OptionsTests", ["Base", "Options", "TestSupport"]),
        tests(
            "ServerTests",
            [
                "Base", "Replication", "RESP", "Engine", "NodeState", "Commands", "Core", "OS", "Options", "Server",
                "TestSupport",
            ]),
        tests("TidyTests", ["Base", "NodeState", "Commands"]),
        tests("ReplicationTests", ["Base", "CRDT", "Replication", "Simulator"]),
        tests(
            "SimulatorTests",
            [
                "Base", "CRDT", "Replication", "RESP", "Engine", "NodeState", "RDB", "Commands", "Core", "Storage",
                "Simulator", "TestSupport",
            ]),
    ]
)

// `A2_TESTS=EngineTests,CRDTTests swift test` builds these test targets alone: `--filter` builds all of them.
if let wanted = ProcessInfo.processInfo.environment["A2_TESTS"]?.split(separator: ",") {
    package.targets.removeAll { $0.isTest && !wanted.contains($0.name[...]) }
}
