/// The output of `a2 generate helm`. The values file and its schema follow from one table.
import A2Base
import A2Kubernetes
import A2Options

public enum HelmChart {
    private struct Value {
        /// A name, or a group and a name with a dot between them.
        let path: String
        /// The default value, in YAML.
        let standard: String
        let schema: JSONValue
        let meaning: String

        init(_ path: String, _ standard: String, _ schema: JSONValue, meaning: String) {
            self.path = path
            self.standard = standard
            self.schema = schema.adding(["description": .text(meaning)])
            self.meaning = meaning
        }

        var group: String { String(path.prefix { $0 != "." }) }
        var name: String { path == group ? path : String(path.dropFirst(group.count + 1)) }
    }

    private static func type(_ name: String) -> JSONValue { ["type": .text(name)] }

    private static func text(_ pattern: String) -> JSONValue {
        type("string").adding(["pattern": .text("^(\(pattern))$")])
    }

    private static func integer(_ range: ClosedRange<Int>) -> JSONValue {
        type("integer").adding(["minimum": .number(range.lowerBound), "maximum": .number(range.upperBound)])
    }

    private static let empty = "\"\""

    private static let values = [
        Value("image", "a2:\(Version.number)", text(".+"), meaning: "Built from `a2 generate dockerfile`."),
        Value("imagePullSecrets", "[]", type("array"), meaning: "As in a pod."),
        Value(
            "size", "3", integer(1...255),
            meaning: "The number of nodes. Change it with helm upgrade, not with kubectl scale."),
        Value("copies", "0", integer(0...255), meaning: "How many nodes of the region hold each key. With 0, all do."),
        Value(
            "zones", "0", integer(0...255),
            meaning:
                "Requires this many zones, and keeps copies in different ones. With 0, pods only prefer different zones."
        ),
        Value(
            "resources", "{requests: {cpu: \"1\", memory: 2Gi}, limits: {memory: 2Gi}}", type("object"),
            meaning: "Of each node."),
        Value("threads", "2", integer(1...256), meaning: "The event loops of each node."),
        Value("maxmemory", "\"70%\"", text("[0-9]+(%|[kmg]?b?)"), meaning: "A size, or a share of the memory limit."),
        Value("options", "{}", optionsSchema, meaning: "Further options of a2 serve, such as fsync: always."),
        Value("nodeSelector", "{}", type("object"), meaning: "As in a pod."),
        Value("tolerations", "[]", type("array"), meaning: "As in a pod."),
        Value("affinity", "{}", type("object"), meaning: "As in a pod."),
        Value("priorityClassName", empty, type("string"), meaning: "As in a pod."),
        Value("podAnnotations", "{}", type("object"), meaning: "Of each pod."),
        Value(
            "serviceAccountAnnotations", "{}", type("object"),
            meaning: "For example the role with which the pods reach S3."),
        Value("maxUnavailable", "1", integer(0...255), meaning: "The disruption budget."),
        Value("storage.size", "10Gi", text(".+"), meaning: "Of each node's volume."),
        Value("storage.className", empty, type("string"), meaning: "Empty for the default class."),
        Value(
            "storage.tierSize", empty, text("|[0-9]+([kmgt]?b?|[KMGT]i?)"),
            meaning: "Of the tier, such as 20Gi. The volume needs four times as much. See a2 help tier."),
        Value(
            "secretName", "a2", text(".+"),
            meaning: "A secret with the keys password and peers, the same in all regions."),
        Value(
            "tls.enabled", "true", type("boolean"), meaning: "For clients. Links between nodes are always encrypted."),
        Value(
            "tls.secretName", "a2-tls", text(".+"),
            meaning: "With tls.crt, tls.key and ca.crt, as cert-manager writes it."),
        Value(
            "backups.to", empty, text("|s3://[-_./A-Za-z0-9]+"), meaning: "s3://BUCKET/PREFIX. Empty for no backups."),
        Value(
            "backups.everySeconds", Option.backupEverySeconds.row.defaultText, integer(1...31_622_400),
            meaning: Option.backupEverySeconds.row.summary),
        Value(
            "backups.keepSeconds", Option.backupKeepSeconds.row.defaultText, integer(1...Int(Int32.max)),
            meaning: Option.backupKeepSeconds.row.summary),
        Value(
            "backups.publicKey", empty, text("|[0-9a-f]{128}"),
            meaning: "Encrypts the backups, as a2 backup key prints it."),
        Value("backups.unencrypted", "false", type("boolean"), meaning: "Allows backups without a publicKey."),
        Value(
            "backups.secretName", "a2-backups", type("string"),
            meaning: "A secret with the AWS variables of a2-backup(1). Empty if the pods have a role."),
        Value(
            "monitoring.annotations", "true", type("boolean"),
            meaning: "Adds the prometheus.io annotations to the pods."),
        Value("monitoring.serviceMonitor", "false", type("boolean"), meaning: "For the Prometheus Operator."),
        Value("region", "default", text("[-.A-Za-z0-9]+"), meaning: "The region of these nodes."),
        Value(
            "firstNodeID", "1", integer(1...255),
            meaning: "The id of the first pod. Regions need separate ranges. Never change it."),
        Value(
            "domain", empty, text("[-.a-z0-9]*"),
            meaning: "Gives each pod a load balancer named POD.DOMAIN, for other regions."),
        Value(
            "loadBalancerAnnotations", "{}", type("object"),
            meaning: "For those load balancers, for example to make them internal."),
        Value(
            "join", "[]", type("array").adding(["items": text("[^ ]+:[0-9]+")]),
            meaning: "The peer addresses of nodes in another region."),
    ]

    /// The JSON schema of the server options that a user may set. It excludes those that the chart sets itself,
    /// secrets, and options of a single node.
    private static var optionsSchema: JSONValue {
        let own: [Option] = [
            .threads, .maxmemory, .tierDir, .tierSize, .copies, .httpCommands, .peerAdmission, .backupTo,
        ]
        let rows = OptionTable.rows.filter { !$0.isOfOneNode && !$0.isSecret && !own.contains($0.option) }
        return type("object").adding(["propertyNames": ["enum": .list(rows.map { .text($0.name) })]])
    }

    static func defaultText(of path: String) -> String {
        guard let value = values.first(where: { $0.path == path }) else {
            preconditionFailure("the chart has no value \(path)")
        }
        return value.standard
    }

    public static var files: [(path: String, text: String)] {
        let chart = """
            apiVersion: v2
            name: a2
            description: One region of a2, a Redis-compatible active-active database
            version: \(Version.number)
            appVersion: "\(Version.number)"
            kubeVersion: ">=1.28.0-0"

            """
        let templates = [a2_kubernetes_variables(), a2_kubernetes_objects(), a2_kubernetes_resize_hook()]
        return [
            ("Chart.yaml", chart), ("values.yaml", valuesText), ("values.schema.json", schema.indentedText),
            ("templates/a2.yaml", templates.map { String(cString: $0) }.joined()),
        ]
    }

    /// The first value of each group, and the values outside any.
    private static var topLevel: [Value] {
        values.filter { value in values.first { $0.group == value.group }?.path == value.path }
    }

    private static var valuesText: String {
        let sections = topLevel.map { first in
            let margin = first.path == first.group ? "" : "  "
            let lines = values.filter { $0.group == first.group }.map {
                "\(margin)# \($0.meaning)\n\(margin)\($0.name): \($0.standard)\n"
            }
            return (margin.isEmpty ? "" : "\(first.group):\n") + lines.joined()
        }
        return (["# See: a2 help kubernetes\n"] + sections).joined(separator: "\n")
    }

    private static var schema: JSONValue {
        func object(_ members: [JSONValue.Member]) -> JSONValue {
            type("object").adding(["additionalProperties": .boolean(false), "properties": .object(members)])
        }
        let members = topLevel.map { first in
            let inner = values.filter { $0.group == first.group }.map { JSONValue.Member($0.name, $0.schema) }
            return JSONValue.Member(first.group, first.path == first.group ? first.schema : object(inner))
        }
        // Helm adds this value to a chart that is part of another.
        return object(members + [JSONValue.Member("global", type("object"))])
    }
}
