/// Reads the reply to A2.HEALTH, and words its findings for all tools.
import A2Health
import A2OS
import A2RESP

extension NodeHealth {
    /// The report of the node that was asked, and then those of its peers. If the reply has none, the result is one
    /// report with the warning `healthUnknown`.
    public static func all(in reply: ReplyValue, of name: String) -> [NodeHealth] {
        let reports = (reply["nodes"]?.elements ?? []).prefix(entriesMax).map { NodeHealth($0.fields) }
        if !reports.isEmpty { return reports }
        var unknown = NodeHealth(name: name)
        unknown.findings = [
            Finding(
                .healthUnknown, .warning, node: name,
                evidence: "A2.HEALTH gave no report: " + (reply.isError ? printable(reply) : "unexpected reply"),
                nextStep: "ask as a user with the ACL category @admin")
        ]
        return [unknown]
    }

    private init(_ fields: [String: ReplyValue]) {
        self.init(name: printable(fields["name"]))
        findings = (fields["findings"]?.elements ?? []).prefix(Self.entriesMax).map { Finding($0.fields, node: name) }
        remarks = (fields["remarks"]?.elements ?? []).prefix(Self.entriesMax).map { Finding($0.fields, node: name) }
        for (name, figure) in fields["figures"]?.fields ?? [:] { figures[name] = figure.integer }
    }
}

/// The reply's text on one line, with control characters escaped. Spaces stay as they are, because a suggested command
/// may have them inside quotes.
private func printable(_ reply: ReplyValue?) -> String {
    let text: String = reply?.text ?? ""
    let parts: [Substring] = text.split(whereSeparator: { $0.isWhitespace && $0 != " " })
    return ControlCharacters.escaped(parts.joined(separator: " "))
}

extension Finding {
    fileprivate init(_ fields: [String: ReplyValue], node: String) {
        self.init(
            Code(printable(fields["code"])), Severity(rawValue: printable(fields["severity"])) ?? .warning, node: node,
            evidence: printable(fields["evidence"]), nextStep: printable(fields["next"]))
        subject = printable(fields["subject"])
        sinceUnixMilliseconds = NodeHealth.bounded(time: fields["since-ms"]?.integer ?? 0)
        key = fields["key"]?.bytes
        isShared = fields["shared"]?.integer == 1
        replaceFormerCode()
    }

    /// "hot-key on eu for 12 s: one key has 76% of 9000 uses a second: cart:7".
    public func summary(nowUnixMilliseconds now: Int64) -> String {
        let age = sinceUnixMilliseconds == 0 ? "" : " for " + String(roughMilliseconds: now - sinceUnixMilliseconds)
        return "\(code) on \(place)\(age): \(evidence)" + (key.map { ": " + Quoting.word($0) } ?? "")
    }
}

extension Incident {
    /// The severity and the cause, and then a line for each effect.
    public func lines(nowUnixMilliseconds now: Int64) -> (head: String, effects: [String]) {
        let effectsMax = 6
        let rest = effects.count > effectsMax ? ["and \(effects.count - effectsMax) more"] : []
        return (
            "\(severity.rawValue): \(cause.summary(nowUnixMilliseconds: now))",
            effects.prefix(effectsMax).map { $0.summary(nowUnixMilliseconds: now) } + rest
        )
    }
}
