/// One node's report on itself, and its bytes on a peer link.
///
///     report  = name region time(zigzag) count finding… count (name value)… count (name figure(zigzag))…
///     finding = code severity subject since(zigzag) evidence next flags(1: 1 shared · 2 key) [key]
import A2Base

public struct NodeHealth: Equatable, Sendable {
    public var name: String
    public var region = ""
    /// When the report was made, by the reporting node's clock.
    public var unixMilliseconds: Int64 = 0
    public var findings: [Finding] = []
    /// Sharp changes of the load, which are no sign of a problem. They appear only in the node's reply to a client, and
    /// are not sent to peers.
    public var remarks: [Finding] = []
    /// The settings that should be the same on all nodes.
    public var settings: [String: String] = [:]
    /// Named numbers: the load of the last seconds for the status page, and facts that peers act on, such as the start
    /// time of the process and its free memory.
    public var figures: [String: Int64] = [:]

    /// The most entries in each list of a report: enough for a finding on every member and keyspace.
    public static let entriesMax = 512
    private static let textBytesMax = 1024

    public init(name: String) { self.name = name }

    public func has(_ code: Finding.Code) -> Bool { findings.contains { $0.code == code } }

    /// This report with its findings dated by the reader's clock, of which the reporter's is this far ahead.
    public func redated(clockLeadMilliseconds lead: Int64) -> NodeHealth {
        guard abs(lead) >= Finding.skewMillisecondsMin else { return self }
        var report = self
        for index in findings.indices { report.findings[index].shiftStart(byMilliseconds: -lead) }
        return report
    }

    /// Clamps a time received from another node, so that differences of such times cannot overflow.
    public static func bounded(time: Int64) -> Int64 { min(max(time, 0), 1 << 48) }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        func append(_ field: some Collection<UInt8>) {
            let kept = Array(field.prefix(Self.textBytesMax))
            bytes.append(varint: kept.count)
            bytes.append(kept)
        }
        append(name.utf8)
        append(region.utf8)
        bytes.append(zigzag: unixMilliseconds)
        bytes.append(varint: min(findings.count, Self.entriesMax))
        for finding in findings.prefix(Self.entriesMax) {
            for text in [finding.code.description, finding.severity.rawValue, finding.subject] { append(text.utf8) }
            bytes.append(zigzag: finding.sinceUnixMilliseconds)
            append(finding.evidence.utf8)
            append(finding.nextStep.utf8)
            bytes.append(UInt8(finding.isShared ? 1 : 0) | (finding.key == nil ? 0 : 2))
            if let key = finding.key { append(key) }
        }
        bytes.append(varint: settings.count)
        for (name, value) in settings.sorted(by: <) {
            append(name.utf8)
            append(value.utf8)
        }
        bytes.append(varint: figures.count)
        for (name, figure) in figures.sorted(by: <) {
            append(name.utf8)
            bytes.append(zigzag: figure)
        }
        return bytes.array
    }

    /// Nil for malformed input.
    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        func count(atMost limit: Int) -> Int {
            let count = reader.varint()
            if count > limit { reader.fail() }
            return reader.isValid ? Int(count) : 0
        }
        func field() -> ByteView { reader.view(count(atMost: Self.textBytesMax)) }
        name = field().string
        region = field().string
        unixMilliseconds = Self.bounded(time: reader.zigzag())
        for _ in 0..<count(atMost: Self.entriesMax) {
            let code = Finding.Code(field().string)
            let severity = Finding.Severity(rawValue: field().string) ?? .warning
            let subject = field().string
            let since = Self.bounded(time: reader.zigzag())
            var finding = Finding(code, severity, node: name, evidence: field().string, nextStep: field().string)
            let flags = reader.byte()
            finding.subject = subject
            finding.sinceUnixMilliseconds = since
            finding.isShared = flags & 1 != 0
            if flags & 2 != 0 { finding.key = field().array }
            finding.replaceFormerCode()
            findings.append(finding)
        }
        for _ in 0..<count(atMost: Self.entriesMax) {
            let name = field().string
            settings[name] = field().string
        }
        for _ in 0..<count(atMost: Self.entriesMax) {
            let name = field().string
            figures[name] = reader.zigzag()
        }
        guard reader.isValid, reader.isAtEnd else { return nil }
    }
}
