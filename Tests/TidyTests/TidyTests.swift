/// The rules for every file, and the files that may do otherwise, each with its reason.
import A2Base
import Testing

@Suite struct TidyTests {
    private func check(_ files: [SourceFile], except exemptions: Exemptions = Exemptions([:]), _ rule: Rule) {
        report(exemptions.apply(to: files.flatMap(rule)))
    }

    private typealias Rule = (SourceFile) -> [Violation]

    @Test("Files are short") func fileLength() { check(SourceTree.code, TextRules.fileLength) }

    @Test("Functions are short") func functionLength() {
        check(SourceTree.code + [SourceTree.package], except: Exemptions([:]), CodeRules.functionLength)
    }

    @Test("Each assignment has its own line") func tupleAssignments() {
        check(SourceTree.swift, CodeRules.tupleAssignments)
        check(SourceTree.swift, CodeRules.returnedAssignments)
    }

    @Test("A default is in parentheses where it is compared") func comparedDefaults() {
        check(SourceTree.swift, CodeRules.comparedDefaults)
    }

    @Test("No two top-level types share a name, apart from those of the library that applications import")
    func typeNames() {
        var paths: [String: Set<String>] = [:]
        for file in SourceTree.swift where file.path.hasPrefix("Sources/") && file.target != "Client" {
            for name in CodeRules.topLevelTypes(in: file) { paths[name, default: []].insert(file.path) }
        }
        #expect(paths.count > 1000)
        #expect(paths.filter { $0.value.count > 1 } == [:])
    }

    @Test("Long argument lists have labels") func unlabelledParameters() {
        check(SourceTree.swift, CodeRules.unlabelledParameters)
    }

    @Test("Every file begins with what it is") func opening() { check(SourceTree.code, TextRules.opening) }

    @Test("Nothing is left unfinished") func unfinishedWork() { check(SourceTree.all, TextRules.unfinishedWork) }

    @Test("No file knows the machine it was written on") func machinePaths() {
        check(SourceTree.all, TextRules.machinePaths)
    }

    @Test("The manual and README use the terms of Redis and the literature") func retiredWords() {
        check(SourceTree.all.filter { $0.path.hasPrefix("man/") || $0.path == "README.md" }, TextRules.retiredWords)
    }

    @Test("Nothing is unwrapped by force") func forcedUnwraps() {
        check(SourceTree.swift, CodeRules.forcedUnwraps)
    }

    @Test("Where the unwrapping of a value that is always there must cost nothing")
    func uncheckedUnwraps() {
        let exemptions = Exemptions([
            "Sources/Node/NodeParts/Requests/CommandTable.swift": "the rows are never empty; read once per request",
            "Sources/Data/Keyspace/Table/Table.swift":
                "addresses of buckets and entries are never 0; read once per request",
            "Sources/Node/Execution/Executor/PartitionLocks.swift":
                "a shared partition has a lock; read twice per request",
        ])
        check(SourceTree.swift, except: exemptions) { CodeRules.word("unsafelyUnwrapped", $0) }
    }

    @Test("The console opens no socket itself: it connects through Client") func consoleSockets() {
        let console = SourceTree.swift.filter { $0.target == "Console" }
        #expect(!console.isEmpty)
        for word in ["Socket", "SocketAddress", "TLSStream", "socket", "getaddrinfo"] {
            check(console) { CodeRules.word(word, $0) }
        }
    }

    @Test("The machine's wall clock is read in one place, which corrects it") func wallClock() {
        let product = SourceTree.swift.filter { $0.path.hasPrefix("Sources/") }
        let clock = "Sources/Support/OS/SystemClock.swift"
        check(product, except: Exemptions([clock: "corrects it by the cluster's clock"])) { file in
            ["a2_wall_nanoseconds", "CLOCK_REALTIME", "gettimeofday", "Date"].flatMap { CodeRules.word($0, file) }
        }
        let exemptions = Exemptions([
            clock: "declares it",
            "Sources/Server/ServerParts/Process/Moment+Now.swift": "passes it to the cluster's clock",
        ])
        check(product, except: exemptions) { CodeRules.word("machineTime", $0) }
    }

    @Test("The process is given up only where nothing else is left") func givingUp() {
        let exemptions = Exemptions([
            "Sources/Support/Base/ByteBuffer.swift": "an allocation has failed, as it can for any Swift array",
            "Sources/Support/Base/Invariants.swift": "the state is corrupt, and the reason must be seen",
            "Sources/Support/Base/CountedBlock.swift":
                "the same, for a value that the node has promised to keep",
            "Sources/Support/OS/HugePages.swift":
                "without memory the process cannot continue, and the reason must be seen",
            "Tests/Data/CRDTTests/CRDTCluster.swift": "a record that its own encoder wrote",
            "Tests/Fuzzing/Fuzzer/main.swift": "libFuzzer saves an input only if it crashes the process",
        ])
        check(SourceTree.swift, except: exemptions) { CodeRules.word("fatal" + "Error", $0) }
    }

    @Test("The modules above Commands know commands by the flags of their rows, not by name") func commandNames() {
        let exemptions = Exemptions([
            "Sources/Server/ServerParts/HTTP/Gateway.swift":
                "writes the commands that a path stands for, as a client does",
            "Sources/Cluster/Replication/Replicator/Replicator+Loading.swift":
                "a log line names the operator's command",
        ])
        let modules = ["Execution", "Replication", "Strong", "Remote", "ServerParts", "Server"]
        let files = SourceTree.swift.filter { modules.contains($0.target ?? "") }
        let names = Set(CommandRow.all.filter { !$0.isSubcommand }.map(\.name))
        check(files, except: exemptions) { CodeRules.commandNames(names, $0) }
    }

    @Test("Where sharing between threads is promised, not proven") func uncheckedSharing() {
        let exemptions = Exemptions([
            "Sources/Support/OS/CrashHandler.swift": "set before the handler is installed, which can take no lock",
            "Sources/Support/OS/Thread.swift": "the caller waits until the other thread has ended",
            "Sources/Protocols/RDB/Crc64.swift": "a table that is complete before any thread reads it",
            "Sources/Server/Server/Process/WorkerPool.swift":
                "a wake-up hands the work over, and another hands it back",
            "Sources/Support/Base/Guarded.swift":
                "an address that only ThreadSanitizer's build has, and that is never dereferenced",
            "Sources/Node/Commands/Dispatch/Rows.swift": "rows that are complete before any thread reads them",
            "Sources/Node/NodeParts/Requests/CommandSpec.swift": "rows that are complete before any thread reads them",
            "Sources/Node/NodeParts/Requests/CommandTable.swift": "rows that are complete before any thread reads them",
            "Sources/Data/Keyspace/Quotas/QuotaHandle.swift":
                "the node keeps its coordinator, and the held partition its accounts",
            "Sources/Node/Commands/Dispatch/Invocation.swift":
                "the node outlives every call; counting references would cost each",
            "Sources/Node/NodeState/Listening/PartitionListeners.swift": "guarded by the lock of its partition",
            "Sources/Server/Server/Clients/KeyMigrator.swift":
                "only the thread that has taken an idle connection uses it",
            "Sources/Node/NodeState/Search/IndexRegistry.swift":
                "a definition never changes, and a cursor has one holder",
            "Sources/Node/Commands/Indexes/SearchIndex.swift": "a definition never changes",
            "Sources/Node/Commands/Indexes/QueryTask.swift": "only the thread that has taken a cursor uses it",
            "Sources/Node/NodeParts/Listening/Waiter.swift": "only the thread that has claimed a waiter changes it",
            "Sources/Node/NodeParts/Statistics/LoopStatistics.swift":
                "atomics; only the pointer to them is unknown to the compiler",
            "Sources/Data/Keyspace/Partition/Partition.swift": "addresses of partitions, which are lent under locks",
            "Sources/Server/RedisLink/Replicas/ReplicaLink.swift":
                "a loop hands it to one thread and keeps no reference",
            "Sources/Support/OS/HugePages.swift": "guarded by its lock",
            "Sources/Data/Backlog/LargeFrames.swift": "bytes that no longer change",
            "Sources/Data/Backlog/Backlog.swift": "positions are atomic, bytes belong to the thread that reserved them",
            "Sources/Support/TLS/TLSContext.swift": "nothing changes it once it is made",
            "Sources/Server/ServerParts/Log/IdentityKeeper.swift": "guarded by its lock",
            "Sources/Server/Server/Log/LogPump.swift": "guarded by its lock",
            "Sources/Node/Execution/Executor/PartitionLocks.swift": "the locks themselves",
            "Sources/Server/Server/Scripts/ScriptThread.swift":
                "a job belongs to one thread at a time, and travels by mail",
            "Sources/Server/Server/Peers/DirectLinkTable.swift":
                "a link travels by mail, and then belongs to one thread",
            "Sources/Server/Server/Strong/RunnerPool.swift": "a runner belongs to the thread that has taken it",
            "Sources/Server/Server/Peers/TunnelThread.swift": "the same, for a tunnel",
            "Sources/Server/Server/Log/Store.swift": "of a directory's own nothing ever changes",
            "Sources/Data/Storage/Directory/Disk.swift": "bytes of a file, which never change",
            "Tests/Node/CommandsTests/NodeHarness.swift": "one thread runs the commands under test",
            "Tests/Node/CommandsTests/ServerCommandTests.swift": "one thread runs the commands under test",
            "Tests/Support/OSTests/LockTests.swift": "guarded by the lock under test",
            "Tests/Support/OSTests/SystemTests.swift": "handed over by joining the thread",
            "Tests/Simulator/SimNode.swift": "one thread runs the whole simulation",
            "Tests/TestSupport/TestLane.swift": "guarded by its condition",
        ])
        check(SourceTree.swift, except: exemptions, CodeRules.uncheckedSharing)
    }
}
