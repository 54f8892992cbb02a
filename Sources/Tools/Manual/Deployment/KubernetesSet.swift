/// The output of `a2 generate kubernetes`: the three nodes of one region, in one Kubernetes cluster.
import A2Options

public struct KubernetesSet {
    private let regions: [String]
    private let place: Int
    /// Under which every node of every region has a DNS name. Nil if there is one region.
    private let domain: String?

    public init(region: String?, regions given: [String], domain: String?) throws(UsageError) {
        let region = region ?? given.first ?? "default"
        regions = given.isEmpty ? [region] : given
        let isPlain = { (text: String) in
            !text.isEmpty && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-.".contains($0)) }
        }
        guard (regions + [domain ?? "a"]).allSatisfy(isPlain) else {
            throw UsageError("regions and --domain consist of letters, digits, '-' and '.'")
        }
        guard Set(regions).count == regions.count, regions.count <= 25, let place = regions.firstIndex(of: region)
        else {
            throw UsageError("--regions lists at most 25 regions, each once, and --region is one of them")
        }
        guard (regions.count > 1) == (domain != nil) else {
            throw UsageError("--domain and several --regions need each other: nodes find other regions by DNS")
        }
        self.place = place
        self.domain = domain
    }

    public var text: String { instructions + statefulSet + surroundings }

    private var region: String { regions[place] }

    /// A pod's ordinal is its node id, so each region has ten of its own.
    private static func ordinals(ofRegion place: Int) -> [Int] { (1...3).map { 10 * place + $0 } }

    private var podDomain: String { domain ?? "a2-peers.$(NAMESPACE).svc" }

    private var peers: [String] { regions.indices.flatMap(Self.ordinals).map { "a2-\($0).\(podDomain):16379" } }

    private var peerSources: String {
        domain == nil
            ? "from: [{podSelector: {matchLabels: {app: a2}}}]"
            : "# Open to other regions. Links are encrypted, and need the secret."
    }

    private var instructions: String {
        let scope =
            domain == nil
            ? "# For several regions, see --regions and --domain in a2 help generate."
            : """
            # Generate one file for each of \(regions.joined(separator: ", ")), with the same --regions, and apply it in that region.
            # Create the certificates and secrets once, and use the same in all regions. Each node gets a load balancer,
            # whose DNS name is published by ExternalDNS or by you. Make them internal if the regions share a network.
            """
        return """
            # Three nodes of region \(region), for Kubernetes 1.28 and later.
            \(scope)
            # Push the image of `a2 generate dockerfile`, name it below, and then:
            #   a2 certificates authority
            #   a2 certificates server a2 a2.NAMESPACE.svc localhost 127.0.0.1 '*.\(domain ?? "a2-peers.NAMESPACE.svc")'
            #   (umask 077; openssl rand -hex 32 > peers; openssl rand -hex 32 > password)
            #   kubectl create secret generic a2 --from-file=peers --from-file=password \\
            #       --from-file=certificates/ca.crt --from-file=certificates/a2.crt --from-file=certificates/a2.key
            #   kubectl apply -f a2.yaml
            #   kubectl exec a2-\(Self.ordinals(ofRegion: place)[0]) -- a2 cluster status --wait 5m

            """
    }

    /// Peers dial one particular node, so each has its own address.
    private static func entrance(_ ordinal: Int, _ domain: String) -> String {
        """
        ---
        apiVersion: v1
        kind: Service
        metadata:
          name: a2-\(ordinal)
          annotations: {external-dns.alpha.kubernetes.io/hostname: a2-\(ordinal).\(domain)}
        spec:
          type: LoadBalancer
          publishNotReadyAddresses: true
          selector: {statefulset.kubernetes.io/pod-name: a2-\(ordinal)}
          ports: [{name: peers, port: 16379}, {name: clients, port: 6379}]

        """
    }

    private var statefulSet: String {
        #"""
        apiVersion: apps/v1
        kind: StatefulSet
        metadata: {name: a2}
        spec:
          serviceName: a2-peers
          # Before scaling down, run a2 cluster remove for the last node. If it returns with its old volume, it joins as a new node.
          replicas: 3
          ordinals: {start: \#(Self.ordinals(ofRegion: place)[0])}
          # No pod of a new cluster is ready before all of them run.
          podManagementPolicy: Parallel
          selector: {matchLabels: {app: a2}}
          template:
            metadata:
              labels: {app: a2}
              annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9121"}
            spec:
              # Service links for the service a2 would set A2_PORT.
              enableServiceLinks: false
              automountServiceAccountToken: false
              terminationGracePeriodSeconds: 90
              securityContext: {runAsNonRoot: true, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
              topologySpreadConstraints:
                - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: a2}}}
                - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: a2}}}
              containers:
                - name: a2
                  image: a2:\#(Version.number)
                  env:
                    - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                    - {name: A2_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                    - {name: A2_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
                    - {name: A2_REGION, value: "\#(region)"}
                    - {name: A2_ADVERTISE, value: "$(A2_NAME).\#(podDomain):16379"}
                    # All initial pods. They found the cluster once all of them run; pods that are added later join it.
                    - {name: A2_PEER, value: "\#(peers.joined(separator: " "))"}
                    - {name: A2_PEER_SECRET_FILE, value: /secrets/peers}
                    - {name: A2_PASSWORD_FILE, value: /secrets/password}
                    - {name: A2_HTTP_COMMANDS, value: "no"}
                    - {name: A2_PORT, value: "0"}
                    - {name: A2_TLS_PORT, value: "6379"}
                    - {name: A2_TLS_CERT_FILE, value: /secrets/a2.crt}
                    - {name: A2_TLS_KEY_FILE, value: /secrets/a2.key}
                    - {name: A2_THREADS, value: "2"}
                    - {name: A2_MAXMEMORY, value: "70%"}
                  resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 2Gi}}
                  ports: [{name: clients, containerPort: 6379}, {name: http, containerPort: 9121}, {name: peers, containerPort: 16379}]
                  startupProbe: {httpGet: {path: /health, port: http}, periodSeconds: 5, failureThreshold: 720}
                  livenessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5, failureThreshold: 6}
                  readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
                  securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
                  volumeMounts: [{name: data, mountPath: /data}, {name: secrets, mountPath: /secrets, readOnly: true}, {name: settings, mountPath: /etc/a2, readOnly: true}]
              volumes: [{name: secrets, secret: {secretName: a2, defaultMode: 288}}, {name: settings, configMap: {name: a2}}]
          volumeClaimTemplates:
            - metadata: {name: data}
              spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}

        """#
    }

    private var surroundings: String {
        #"""
        ---
        apiVersion: v1
        kind: ConfigMap
        metadata: {name: a2}
        data:
          a2.toml: |
            # The tools inside a pod verify their node and log in with this.
            [console.nodes.default]
            uri = "rediss://localhost:6379"
            cacert = "/secrets/ca.crt"
            password-file = "/secrets/password"
        ---
        apiVersion: v1
        kind: Service
        metadata: {name: a2}
        spec:
          selector: {app: a2}
          # A client reads its own writes while its connections go to one node.
          sessionAffinity: ClientIP
          ports: [{name: clients, port: 6379}]
        ---
        apiVersion: v1
        kind: Service
        metadata: {name: a2-peers, labels: {app: a2}}
        spec:
          clusterIP: None
          # Nodes have to reach each other before they are ready.
          publishNotReadyAddresses: true
          selector: {app: a2}
          ports: [{name: peers, port: 16379}, {name: http, port: 9121}]
        ---
        apiVersion: policy/v1
        kind: PodDisruptionBudget
        metadata: {name: a2}
        spec: {maxUnavailable: 1, selector: {matchLabels: {app: a2}}}
        ---
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: a2}
        spec:
          podSelector: {matchLabels: {app: a2}}
          ingress:
            - ports: [{port: 6379}, {port: 9121}]
            - ports: [{port: 16379}]
              \#(peerSources)
        \#(domain.map { domain in Self.ordinals(ofRegion: place).map { Self.entrance($0, domain) }.joined() } ?? "")\#
        # With the Prometheus Operator:
        # ---
        # apiVersion: monitoring.coreos.com/v1
        # kind: ServiceMonitor
        # metadata: {name: a2}
        # spec: {jobLabel: app, selector: {matchLabels: {app: a2}}, endpoints: [{port: http}]}


        """#
    }
}
