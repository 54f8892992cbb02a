/// Fills in the chart's objects for `a2 generate kubernetes`, with the defaults of `HelmChart`.
///
/// It understands only a part of Helm's language: values and variables within a line, and comments, `if`, `range` and
/// `end` on lines of their own.
import A2Kubernetes

struct KubernetesManifest {
    private let domain: String?
    private let ids: [Int]
    /// The value of each template expression, keyed by the text between its braces. The variables are those of
    /// variables.yaml.
    private let expressions: [String: String]

    init(region: String, ids: [Int], domain: String?, peerIDs: [Int]) {
        self.domain = domain
        self.ids = ids
        let podDomain = domain ?? "a2-peers.$(NAMESPACE).svc"
        expressions = [
            "$name": "a2", "$podDomain": podDomain, "$scheme": "rediss", "$zoneRule": "ScheduleAnyway",
            "$labels": "{app: a2, app.kubernetes.io/name: a2, app.kubernetes.io/instance: a2}",
            "$annotations": #"{"prometheus.io/port":"9121","prometheus.io/scrape":"true"}"#,
            "$peers": peerIDs.map { "a2-\($0).\(podDomain):16379" }.joined(separator: " "),
            "toJson .Values.firstNodeID": "\(ids[0])", "toJson .Values.region": "\"\(region)\"",
        ]
    }

    var text: String { text(of: String(cString: a2_kubernetes_objects()).split(separator: "\n")[...], id: 0) }

    /// `id` is the element of the enclosing `range`.
    private func text(of block: ArraySlice<Substring>, id: Int) -> String {
        var lines = block
        var text = ""
        while let line = lines.popFirst() {
            if line.hasPrefix("{{- /*") { continue }
            guard Self.opensBlock(line) else {
                text += filled(line, id: id) + "\n"
                continue
            }
            let inner = Self.takeBlock(from: &lines)
            if line == "{{- range $ids }}" {
                text += ids.map { self.text(of: inner, id: $0) }.joined()
            } else if holds(line.dropFirst("{{- if ".count).dropLast(" }}".count)) {
                text += self.text(of: inner, id: id)
            }
        }
        return text
    }

    private static func opensBlock(_ line: Substring) -> Bool {
        line.hasPrefix("{{- if ") || line.hasPrefix("{{- range ")
    }

    /// Removes the lines up to the matching `end`, and returns those before it.
    private static func takeBlock(from lines: inout ArraySlice<Substring>) -> ArraySlice<Substring> {
        var depth = 1
        let inner = lines.prefix { line in
            depth += opensBlock(line) ? 1 : line == "{{- end }}" ? -1 : 0
            return depth > 0
        }
        lines = lines.dropFirst(inner.count + 1)
        return inner
    }

    private func holds(_ condition: Substring) -> Bool {
        switch condition {
        case "$isOneRegion": domain == nil
        case ".Values.domain": domain != nil
        default: Self.defaultText(in: condition) == "true"
        }
    }

    private func filled(_ line: Substring, id: Int) -> String {
        guard let open = line.firstRange(of: "{{ "), let close = line[open.upperBound...].firstRange(of: " }}") else {
            return String(line)
        }
        let expression = line[open.upperBound..<close.lowerBound]
        let value = expression == "." ? "\(id)" : expressions[String(expression)] ?? Self.defaultText(in: expression)
        return line[..<open.lowerBound] + value + filled(line[close.upperBound...], id: id)
    }

    private static func defaultText(in expression: Substring) -> String {
        HelmChart.defaultText(of: String(expression.split(separator: ".Values.").last ?? ""))
    }
}
