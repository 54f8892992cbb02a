/// The inputs that reach every node: each target takes any bytes, and must refuse them or cope with them.
///
/// The targets add the checksums themselves, because a bug writes bad contents with right checksums.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2PeerWire
import A2RDB
import A2RESP
import A2RESPClient
import A2Simulator
import A2Storage

public enum FuzzTarget: String, CaseIterable, Sendable {
    /// Frames and states of peers, merged into a filled partition.
    case merges
    /// Messages on an established link.
    case messages
    case snapshots
    /// Payloads of RESTORE.
    case payloads
    /// Requests, JSON paths and queries.
    case parsers

    /// Runs the target on the input. Returns a description of the failure, or nil if there is none. A trap ends the
    /// process.
    public func run(_ input: [UInt8]) -> String? {
        switch self {
        case .merges: Self.merge(input)
        case .messages: Cluster.linkedPair().receive(forged: Self.steps(of: input))
        case .snapshots: Self.load(input)
        case .payloads: Self.restore(input)
        case .parsers: Self.parse(input)
        }
    }

    /// Valid inputs, from which the fuzzer starts.
    public var seeds: [[UInt8]] {
        switch self {
        case .merges: Self.mergeSeeds
        case .messages: Cluster.sampleMessages.flatMap { [Self.step(0, $0), Self.step(1, $0)] }
        case .snapshots: [[0] + FilledNode().state, [1] + Self.snapshot(of: [1, 2, 3])]
        case .payloads: Self.payloadSeeds
        case .parsers: Self.parserSeeds
        }
    }

    /// Splits the input into at most eight steps. Each is one byte of flags, a little-endian length of two bytes, and
    /// that many bytes.
    private static func steps(of input: [UInt8]) -> [(flags: UInt8, bytes: [UInt8])] {
        var steps: [(flags: UInt8, bytes: [UInt8])] = []
        var rest = input[...]
        while steps.count < 8, let flags = rest.popFirst(), let low = rest.popFirst(), let high = rest.popFirst() {
            let bytes = rest.prefix(Int(high) << 8 | Int(low))
            steps.append((flags, Array(bytes)))
            rest = rest.dropFirst(bytes.count)
        }
        return steps
    }

    private static func step(_ flags: UInt8, _ bytes: [UInt8]) -> [UInt8] {
        [flags, UInt8(bytes.count & 255), UInt8(bytes.count >> 8)] + bytes
    }
}

// MARK: Frames and states

extension FuzzTarget {
    private struct MergeFlags: OptionSet {
        let rawValue: UInt8
        static let isState = Self(rawValue: 1)
        static let isOfThirdNode = Self(rawValue: 2)
        /// The author has seen none of the recent writes.
        static let isConcurrent = Self(rawValue: 4)
    }

    private static func merge(_ input: [UInt8]) -> String? {
        let node = FilledNode()
        var hasAccepted = false
        for (rawFlags, bytes) in steps(of: input) {
            let flags = MergeFlags(rawValue: rawFlags)
            node.core.setClock(node.core.now + 1000)
            if flags.contains(.isState) {
                if node.join(bytes) { hasAccepted = true }
                continue
            }
            let author = FilledNode.replicas[flags.contains(.isOfThirdNode) ? 2 : 1]
            let versions = node.core.executor.versions(FilledNode.partition)
            let stamp = FilledNode.stamp(at: node.core.now, of: author)
            let cut = node.core.partition(FilledNode.partition).pointee.causal.announcedCut
            guard cut < stamp, versions.stamps.allSatisfy({ $0 < stamp }) else { continue }
            var dependencies = FewStamps()
            for seen in versions.stamps where seen.replica != author {
                dependencies.append(
                    flags.contains(.isConcurrent) ? min(seen, Stamp(tick: cut.tick, replica: seen.replica)) : seen)
            }
            let header = FrameHeader(
                partition: FilledNode.partition, stamp: stamp, prev: versions[author], cut: cut,
                dependencies: dependencies, hasAllDependencies: true)
            if node.core.receive(header, bytes) == .applied { hasAccepted = true }
        }
        return hasAccepted ? node.check() : nil
    }

    private static let peerWrites = [
        ["SET {a}s other EX 100", "APPEND {a}s x", "SETBIT {a}s 9 1", "SETRANGE {a}s 2 yz"],
        ["INCR {a}n", "INCR {a}n", "INCRBYFLOAT {a}n 0.5", "DEL {a}n"], ["PFADD {a}p c", "DEL {a}p"],
        ["LPOP {a}l", "LINSERT {a}l BEFORE c d", "LSET {a}l 0 e", "PERSIST {a}l"],
        ["SADD {a}e b", "SREM {a}e a", "SET {a}e 1"],
        ["HINCRBY {a}h a 1", "HEXPIRE {a}h 50 FIELDS 1 b", "EXPIRE {a}h 9", "DEL {a}h"],
        ["ZADD {a}z GT 7 b", "ZINCRBY {a}z 2 a", "ZREM {a}z a"],
        ["XADD {a}x * c 3", "XREADGROUP GROUP g d STREAMS {a}x >", "XACK {a}x g 1-1", "XTRIM {a}x MAXLEN 1"],
        [
            "JSON.NUMINCRBY {a}j $.b.a 1", "JSON.ARRINSERT {a}j $.a 1 {}", "JSON.DEL {a}j $.b",
            #"JSON.STRAPPEND {a}j $..* "c""#,
        ],
        ["QUOTASET {a}q 5 60"], ["EXPIRE {a}s 1", "RENAME {a}h {a}l"],
    ]

    private static var mergeSeeds: [[UInt8]] {
        var flush = ByteBuffer()
        RecordCodec.appendClearDatabase(database: 0, to: &flush)
        return [step(0, flush.array)]
            + peerWrites.flatMap { lines in
                let peer = FilledNode().makePeer()
                for line in lines {
                    peer.core.setClock(peer.core.now + 1000)
                    peer.run(line)
                }
                let frames = peer.core.sent.compactMap { peer.core.readFrames(at: $0.position)?.frames.first?.records }
                return [frames.flatMap { step(0, $0) }, step(MergeFlags.isState.rawValue, peer.state)]
            }
    }
}

// MARK: Snapshots and payloads

extension FuzzTarget {
    private static func snapshot(of state: [UInt8]) -> [UInt8] {
        let owner = LogOwner(node: 1, replica: 1, incarnation: 1)
        var encoder = SnapshotEncoder(
            SnapshotHeader(createdUnixMilliseconds: 1, owner: owner, clusterName: "", databaseCount: 16, start: 0))
        state.withView { encoder.append(partition: FilledNode.partition, $0) }
        encoder.end(partition: FilledNode.partition)
        encoder.finish(
            SnapshotFooter(partitionCount: 1, keyCount: 0, digest: 0, end: 0, versions: Array(state.suffix(64))))
        return encoder.output.array
    }

    /// The first byte says whether the rest is the section of a partition, or a whole file.
    private static func load(_ input: [UInt8]) -> String? {
        let rest = Array(input.dropFirst())
        let file = (input.first ?? 0) & 1 == 0 && !rest.isEmpty ? snapshot(of: rest) : rest
        var state: [UInt8] = []
        guard let reader = try? SnapshotReader(file.withView { FileContents(copying: $0) }, path: ""),
            (try? reader.forEachPiece(ofPartition: FilledNode.partition) { state += $0.array }) != nil
        else { return nil }
        _ = reader.footer.versions.withView { SnapshotOrigin($0) }
        let node = FilledNode(FilledNode.replicas[0])
        node.core.setClock(FilledNode.filledMilliseconds)
        let outcome = state.withView {
            node.core.partition(FilledNode.partition).pointee.reload($0, &node.core.executor.context.pointee)
        }
        return if case .joined = outcome { node.check() } else { nil }
    }

    /// The version and the checksum.
    private static let payloadTrailerBytes = 10

    private static func restore(_ input: [UInt8]) -> String? {
        var payload = ByteBuffer()
        payload.append(input + [11, 0])
        payload.append(littleEndian: crc64(payload.view))
        let node = FilledNode(FilledNode.replicas[0])
        node.core.setClock(FilledNode.filledMilliseconds)
        return node.run("RESTORE {a}k 0 K", key: payload.array).isError ? nil : node.check()
    }

    /// Dumps of the filled node's keys. a2 writes few of the encodings, so the seeds for the others are made by hand.
    private static var payloadSeeds: [[UInt8]] {
        let node = FilledNode()
        let dumps = FilledNode.keys.compactMap { key -> [UInt8]? in
            if case .bulk(let dump) = node.run("DUMP " + key) { Array(dump.dropLast(payloadTrailerBytes)) } else { nil }
        }
        let listpack: [UInt8] = [12, 12, 0, 0, 0, 2, 0, 0x81, 0x61, 2, 1, 1, 0xFF]
        let ziplist: [UInt8] = [16, 16, 0, 0, 0, 13, 0, 0, 0, 2, 0, 0, 1, 0x61, 3, 0xF2, 0xFF]
        return dumps + [16, 17, 20].map { [$0] + listpack } + [10, 12, 13].map { [$0] + ziplist }
            + [
                [18, 1, 2] + listpack, [14, 1] + ziplist, [11, 10, 2, 0, 0, 0, 1, 0, 0, 0, 7, 0],
                [0, 0xC3, 5, 7, 0, 0x61, 0x80, 0, 0],
            ]
    }
}

// MARK: Parsers

extension FuzzTarget {
    /// K stands for the input. The first byte chooses one of these, or else the parser of requests.
    private static let parsedCommands = [
        "JSON.GET {a}j K", "JSON.SET {a}j K 1", "JSON.DEL {a}j K", "JSON.SET {a}j $.b K", "FT.SEARCH i K DIALECT 1",
        "FT.SEARCH i K PARAMS 2 p text DIALECT 2", "FT.AGGREGATE i * LOAD * APPLY K AS r",
    ]

    private static func parse(_ input: [UInt8]) -> String? {
        let choice = Int(input.first ?? 0) % (parsedCommands.count + 1)
        let text = Array(input.dropFirst())
        guard choice < parsedCommands.count else { return parseRequests(text) }
        let node = FilledNode(FilledNode.replicas[0])
        node.core.setClock(FilledNode.filledMilliseconds)
        let isQuery = parsedCommands[choice].hasPrefix("FT.")
        let setup =
            isQuery
            ? ["HSET {a}h t text g a,b n 1 o 1,2", "FT.CREATE i SCHEMA t TEXT g TAG n NUMERIC o GEO"]
            : [#"JSON.SET {a}j $ {"a":[1,"b",[true]],"b":{"a":0.5}}"#]
        if let error = setup.compactMap({ node.run($0).errorText }).first { return error }
        node.run(parsedCommands[choice], key: text)
        return isQuery || node.core.sent.count == 1 ? nil : node.check()
    }

    /// The commands must not depend on how the bytes are divided.
    private static func parseRequests(_ bytes: [UInt8]) -> String? {
        func commands(pieceBytes: Int) -> [[[UInt8]]] {
            var parser = RequestParser()
            var list = ArgumentList()
            var buffer = ByteBuffer()
            var found: [[[UInt8]]] = []
            for start in stride(from: 0, to: bytes.count, by: pieceBytes) {
                buffer.append(Array(bytes[start...].prefix(pieceBytes)))
                var outcome = parser.next(buffer.view, into: &list, limits: ParserLimits())
                while case .command(let range, _) = outcome {
                    found.append(range.map { list.bytes(at: $0, in: buffer.view).array })
                    outcome = parser.next(buffer.view, into: &list, limits: ParserLimits())
                }
                guard case .incomplete = outcome else { break }
                buffer.consume(parser.finishBatch(&list))
            }
            return found
        }
        return commands(pieceBytes: 3) == commands(pieceBytes: 1 << 20) ? nil : "the pieces give other commands"
    }

    private static var parserSeeds: [[UInt8]] {
        let paths = ["$..a[0:2:1]", #"$.a[?(@ > 0 && @ != "b" || @ =~ "b.*")]"#, #".b["a"]"#, "$.*[-1,0]"]
        let queries = [
            #"@t:(te* | "a b") -@g:{a | b} @n:[(0 +inf]"#, "~%tex% @o:[1 2 5 km] w'*x?'",
            "($p a)=>{$slop: 1; $weight: 2} ismissing(@n) @n>=1",
        ]
        let texts = [
            paths, paths, paths, [#"{"a":[1e3,-0.5,"\u00e9\n",null]}"#], queries, queries,
            [#"upper(substr(@t, 0, 2)) == "TE" && !(sqrt(@n) * 2 ^ 3 % 4 > 1)"#, #"format("%s", timefmt(@n))"#],
            ["*2\r\n$3\r\nGET\r\n$1\r\na\r\nset 'b c' \"\\x41\"\r\n"],
        ]
        return texts.enumerated().flatMap { choice, texts in texts.map { [UInt8(choice)] + $0.utf8 } }
    }
}
