/// The Kubernetes objects of one region, either as a Helm template or filled in with the defaults of `HelmChart`.

struct KubernetesObjects {
    enum Form {
        case template
        case manifest(region: String, firstID: Int, domain: String?, peerIDs: [Int])
    }

    let form: Form

    var text: String {
        let all = [statefulSet, configMap, services, entrances, zoneReader, monitor, resizeHook]
        return all.flatMap { $0.split(separator: "\n") }.map { $0 + "\n" }.joined()
    }

    // MARK: The two forms

    private func either(template: String, manifest: @autoclosure () -> String) -> String {
        if case .template = form { template } else { manifest() }
    }

    /// As JSON, which is valid YAML.
    private func value(_ path: String) -> String {
        either(template: "{{ toJson .Values.\(path) }}", manifest: HelmChart.defaultText(of: path))
    }

    /// The section must begin a line, and brings its own indentation.
    private func when(_ path: String, _ section: String) -> String {
        either(
            template: "{{- if .Values.\(path) }}\n\(section)\n{{- end }}",
            manifest: HelmChart.defaultText(of: path) == "true" ? section : "")
    }

    private var name: String { either(template: "{{ $.Release.Name }}", manifest: "a2") }
    private var selector: String { "{matchLabels: {app: \(name)}}" }
    private var scheme: String { either(template: "redis{{ if .Values.tls.enabled }}s{{ end }}", manifest: "rediss") }

    private var firstID: String {
        if case .manifest(_, let first, _, _) = form { "\(first)" } else { value("firstNodeID") }
    }

    private var region: String {
        if case .manifest(let region, _, _, _) = form { "\"\(region)\"" } else { value("region") }
    }

    private var podDomain: String {
        if case .manifest(_, _, let domain, _) = form { return domain ?? "a2-peers.$(NAMESPACE).svc" }
        return #"{{ $.Values.domain | default (printf "%s-peers.%s.svc" $.Release.Name $.Release.Namespace) }}"#
    }

    private static func eachID(count: String) -> String {
        "{{- range untilStep (int .Values.firstNodeID) (int (add .Values.firstNodeID \(count))) 1 }}"
    }

    /// Three pods at most, so that a change of size restarts none.
    private var peers: String {
        if case .manifest(_, _, _, let ids) = form {
            return ids.map { "a2-\($0).\(podDomain):16379" }.joined(separator: " ")
        }
        return Self.eachID(count: "(min .Values.size 3)")
            + #"\#(name)-{{ . }}.\#(podDomain):16379 {{ end }}{{ join " " .Values.join }}"#
    }

    // MARK: Pods

    private static let containerSecurity =
        "securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}"

    private static let sharedMounts =
        "{name: secrets, mountPath: /secrets, readOnly: true}, {name: settings, mountPath: /etc/a2, readOnly: true}"

    private static let nodeID =
        #"{name: A2_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}"#

    /// Ends within the list of volumes.
    private var podSettings: String {
        """
              # Service links for a service named a2 would set A2_PORT.
              enableServiceLinks: false
              automountServiceAccountToken: false
              imagePullSecrets: \(value("imagePullSecrets"))
              nodeSelector: \(value("nodeSelector"))
              tolerations: \(value("tolerations"))
              securityContext: {runAsNonRoot: true, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
              volumes:
                - {name: settings, configMap: {name: \(name)}}
                - name: secrets
                  projected:
                    defaultMode: 288
                    sources:
                      - secret: {name: \(value("secretName"))}
        \(when("tls.enabled", "              - secret: {name: \(value("tls.secretName"))}"))
        """
    }

    private var statefulSet: String {
        let zoneRule = either(
            template:
                "{{ if .Values.zones }}DoNotSchedule, minDomains: {{ .Values.zones }}{{ else }}ScheduleAnyway{{ end }}",
            manifest: "ScheduleAnyway")
        return """
            apiVersion: apps/v1
            kind: StatefulSet
            metadata: {name: \(name)}
            spec:
              serviceName: \(name)-peers
              replicas: \(value("size"))
              ordinals: {start: \(firstID)}
              # No pod of a new cluster is ready before the first three run.
              podManagementPolicy: Parallel
              selector: \(selector)
              template:
                metadata:
                  labels: {app: \(name)}
            \(when("monitoring.annotations", #"      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9121"}"#))
                spec:
            \(podSettings)
                    - {name: scratch, emptyDir: {}}
            \(when("zones", zoneLookup))
                  terminationGracePeriodSeconds: 90
                  topologySpreadConstraints:
                    - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: \(zoneRule), labelSelector: \(selector)}
                    - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: \(selector)}
                  containers:
                    - name: a2
                      image: \(value("image"))
                      command: [sh, /etc/a2/start]
            \(environment)
                      resources: \(value("resources"))
                      ports: [{name: clients, containerPort: 6379}, {name: http, containerPort: 9121}, {name: peers, containerPort: 16379}]
                      startupProbe: {httpGet: {path: /health, port: http}, periodSeconds: 5, failureThreshold: 720}
                      livenessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5, failureThreshold: 6}
                      readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
                      \(Self.containerSecurity)
                      volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /tmp}, \(Self.sharedMounts)]
              volumeClaimTemplates:
                - metadata: {name: data}
                  spec:
                    accessModes: [ReadWriteOnce]
                    resources: {requests: {storage: \(value("storage.size"))}}
            \(when("storage.className", "        storageClassName: \(value("storage.className"))"))
            """
    }

    private var environment: String {
        let encryption = """
                        - {name: A2_PORT, value: "0"}
                        - {name: A2_TLS_PORT, value: "6379"}
                        - {name: A2_TLS_CERT_FILE, value: /secrets/tls.crt}
                        - {name: A2_TLS_KEY_FILE, value: /secrets/tls.key}
            """
        let backups = """
                        - {name: A2_BACKUP_TO, value: \(value("backups.to"))}
                        - {name: A2_BACKUP_EVERY_SECONDS, value: "\(value("backups.everySeconds"))"}
                        - {name: A2_BACKUP_KEEP_SECONDS, value: "\(value("backups.keepSeconds"))"}
                        - {name: A2_BACKUP_PUBLIC_KEY, value: \(value("backups.publicKey"))}
                      envFrom: [{secretRef: {name: \(value("backups.secretName"))}}]
            """
        let options = """
            {{- range $option, $value := .Values.options }}
                        - {name: A2_{{ $option | upper | replace "-" "_" }}, value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}}
            {{- end }}
            """
        return """
                      env:
                        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                        - {name: A2_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                        - \(Self.nodeID)
                        - {name: A2_REGION, value: \(region)}
                        - {name: A2_ADVERTISE, value: "$(A2_NAME).\(podDomain):16379"}
                        # These pods found the cluster once all of them run. Any others join it.
                        - {name: A2_PEER, value: "\(peers)"}
                        # The key is lost with a volume. The secret then admits the pod with a new one.
                        - {name: A2_PEER_KEY_FILE, value: /data/peer.key}
                        - {name: A2_PEER_SECRET_FILE, value: /secrets/peers}
                        - {name: A2_PASSWORD_FILE, value: /secrets/password}
                        - {name: A2_HTTP_COMMANDS, value: "no"}
                        - {name: A2_THREADS, value: "\(value("threads"))"}
                        - {name: A2_MAXMEMORY, value: \(value("maxmemory"))}
            \(when("copies", "            - {name: A2_COPIES, value: \"\(value("copies"))\"}"))
            \(when("storage.tierSize", tier))
            \(when("tls.enabled", encryption))
            \(when("options", options))
            \(when("backups.to", backups))
            """
    }

    private var tier: String {
        """
                    - {name: A2_TIER_DIR, value: /data/tier}
                    - {name: A2_TIER_SIZE, value: "{{ $tierBytes }}"}
        """
    }

    /// A pod cannot see the labels of its machine. Only this container gets the token that may read them.
    private var zoneLookup: String {
        #"""
                - {name: api, projected: {sources: [{serviceAccountToken: {path: token}}, {configMap: {name: kube-root-ca.crt}}]}}
              serviceAccountName: \#(name)
              initContainers:
                - name: zone
                  image: \#(value("image"))
                  command: [sh, -ec]
                  args:
                    - |
                      curl -fsS --cacert /api/ca.crt -H "Authorization: Bearer `cat /api/token`" \
                          "https://kubernetes.default.svc/api/v1/nodes/$MACHINE" |
                          sed -n 's|.*"topology.kubernetes.io/zone": *"\([^"]*\)".*|\1|p' > /tmp/zone
                      grep . /tmp/zone
                  env: [{name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
                  resources: \#(value("resources"))
                  \#(Self.containerSecurity)
                  volumeMounts: [{name: api, mountPath: /api}, {name: scratch, mountPath: /tmp}]
        """#
    }

    private var configMap: String {
        """
        ---
        apiVersion: v1
        kind: ConfigMap
        metadata: {name: \(name)}
        data:
          size: "\(value("size"))"
          a2.toml: |
            # The tools inside a pod verify their node and log in with this.
            [console.nodes.default]
            uri = "\(scheme)://localhost:6379"
            password-file = "/secrets/password"
        \(when("tls.enabled", #"    cacert = "/secrets/ca.crt""#))
          start: |
            # A pod beyond the size never joins, because nothing would remove it from the cluster again.
            trap exit TERM
            until [ $((A2_NODE_ID - \(firstID))) -lt "$(cat /etc/a2/size)" ]; do
                echo "this pod is beyond the size of the set, and waits; see: a2 help kubernetes"
                sleep 5
            done
            if [ -s /tmp/zone ]; then export A2_ZONE="$(cat /tmp/zone)"; fi
            exec a2 serve
          resize: |
            # resize SIZE [FLAG...]: drains the members beyond SIZE, and admits the names within it again.
            set -eu
            [ "$1" -ge 1 ]
            last=$((\(firstID) + $1 - 1))
            former_last=$((\(firstID) + $(cat /etc/a2/size) - 1))
            shift
            # An upgrade that keeps the size has to work while the cluster is down.
            a2 console "$@" A2.READY || exit $((last != former_last))
            for id in $(seq \(firstID) "$last"); do
                a2 console "$@" A2.ADMIT "\(name)-$id" 2>&1 | grep -q -e '^OK' -e 'no such retired name'
            done
            for id in $(seq "$former_last" -1 $((last + 1))); do
                members=$(a2 cluster status "$@") || [ $? = 1 ]
                echo "$members" | grep -q '^NAME '
                case $(echo "$members" | grep "^\(name)-$id ") in
                "") ;;
                *" up "*) a2 cluster remove "\(name)-$id" --yes "$@" ;;
                *) echo "\(name)-$id is not up, so its last writes would be lost: start it, or remove it by hand"; exit 1 ;;
                esac
            done
        """
    }

    private var resizeHook: String {
        let job = """
            ---
            apiVersion: batch/v1
            kind: Job
            metadata:
              name: \(name)-resize
              annotations: {helm.sh/hook: "pre-upgrade,pre-rollback", helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
            spec:
              backoffLimit: 3
              template:
                spec:
            \(podSettings)
                  restartPolicy: Never
                  containers:
                    - name: resize
                      image: \(value("image"))
                      command: [sh, /etc/a2/resize, "\(value("size"))"]
                      args:
                        - --host=\(name)-\(firstID).\(podDomain)
                        - --password-file=/secrets/password
            \(when("tls.enabled", "            - --cacert=/secrets/ca.crt"))
                      resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
                      \(Self.containerSecurity)
                      volumeMounts: [\(Self.sharedMounts)]
            """
        return either(template: job, manifest: "")
    }

    // MARK: Surroundings

    private var services: String {
        var sources = "      from: [{podSelector: \(selector)}]"
        if case .manifest(_, _, _?, _) = form { sources = "" }
        return """
            ---
            apiVersion: v1
            kind: Service
            metadata: {name: \(name)}
            spec:
              selector: {app: \(name)}
              # A client reads its own writes while its connections go to one node.
              sessionAffinity: ClientIP
              ports: [{name: clients, port: 6379}]
            ---
            apiVersion: v1
            kind: Service
            metadata: {name: \(name)-peers, labels: {app: \(name)}}
            spec:
              clusterIP: None
              # Nodes have to reach each other before they are ready.
              publishNotReadyAddresses: true
              selector: {app: \(name)}
              ports: [{name: peers, port: 16379}, {name: http, port: 9121}]
            ---
            apiVersion: policy/v1
            kind: PodDisruptionBudget
            metadata: {name: \(name)}
            spec: {maxUnavailable: \(value("maxUnavailable")), selector: \(selector)}
            ---
            apiVersion: networking.k8s.io/v1
            kind: NetworkPolicy
            metadata: {name: \(name)}
            spec:
              podSelector: \(selector)
              ingress:
                - ports: [{port: 6379}, {port: 9121}]
                # With several regions this port is open. Links are encrypted, and need the secret.
                - ports: [{port: 16379}]
            \(either(template: "{{- if not (or .Values.domain .Values.join) }}\n\(sources)\n{{- end }}", manifest: sources))
            """
    }

    /// Peers dial one particular node, so each has its own address.
    private var entrances: String {
        func service(_ id: String) -> String {
            let more = "{{- with $.Values.loadBalancerAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}"
            return """
                ---
                apiVersion: v1
                kind: Service
                metadata:
                  name: \(name)-\(id)
                  annotations:
                    external-dns.alpha.kubernetes.io/hostname: \(name)-\(id).\(podDomain)
                \(either(template: more, manifest: ""))
                spec:
                  type: LoadBalancer
                  publishNotReadyAddresses: true
                  selector: {statefulset.kubernetes.io/pod-name: \(name)-\(id)}
                  ports: [{name: peers, port: 16379}, {name: clients, port: 6379}]

                """
        }
        if case .manifest(_, let first, _?, _) = form { return (first..<first + 3).map { service("\($0)") }.joined() }
        return when("domain", Self.eachID(count: ".Values.size") + "\n" + service("{{ . }}") + "{{- end }}")
    }

    private var zoneReader: String {
        let role = "\(name)-{{ .Release.Namespace }}-zones"
        let objects = """
            ---
            apiVersion: v1
            kind: ServiceAccount
            metadata: {name: \(name)}
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: ClusterRole
            metadata: {name: \(role)}
            rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: ClusterRoleBinding
            metadata: {name: \(role)}
            roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: \(role)}
            subjects: [{kind: ServiceAccount, name: \(name), namespace: "{{ .Release.Namespace }}"}]
            """
        return when("zones", objects)
    }

    private var monitor: String {
        let object = """
            ---
            apiVersion: monitoring.coreos.com/v1
            kind: ServiceMonitor
            metadata: {name: \(name)}
            spec: {jobLabel: app, selector: \(selector), endpoints: [{port: http}]}
            """
        return when("monitoring.serviceMonitor", object)
    }
}
