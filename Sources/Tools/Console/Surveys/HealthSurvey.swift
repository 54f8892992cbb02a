/// `:health`: all findings. They come with every reading, so the survey asks nothing.
import A2Base
import A2Health
import A2OS
import A2RESPClient

final class HealthSurvey: Survey {
    func requests(to node: NodeReading) -> [[[UInt8]]] { [] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? { nil }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let health = reading.health
        let isHealthy = health.isHealthy && !reading.nodes.contains(where: \.condition.isSilent)
        let rows = health.findings.map { finding in
            let text = finding.sentence(nowUnixMilliseconds: SystemClock.wallMilliseconds).text
            return ViewList.Row(
                cells: [ViewCell(finding.severity.rawValue, finding.tone), ViewCell(text)], json: finding.json)
        }
        return ViewList(
            name: "health",
            summary: (isHealthy ? "healthy, " : "not healthy, ") + ViewNumber.count(rows.count, "finding"),
            columns: [ViewColumn(title: "SEVERITY", isWhole: true), ViewColumn(title: "FINDING")], rows: rows,
            facts: ["healthy": .boolean(isHealthy)], isLog: true, isMissing: !isHealthy)
    }
}

extension Finding {
    var tone: ViewTone {
        switch severity {
        case .critical: .bad
        case .warning: .warning
        case .notice: .plain
        }
    }

    func sentence(nowUnixMilliseconds now: Int64) -> ViewCell {
        ViewCell(ViewText.plain("\(summary(nowUnixMilliseconds: now)). Next: \(nextStep)"), tone)
    }
}
