/// The output of `a2 generate` for Docker, Compose and Kubernetes.
import Options

public enum ContainerFiles {
    public static let dockerfile = #"""
        # Next to a binary from `swift build -c release --static-swift-stdlib`:  docker build -t a2:\#(Version.number) .
        FROM debian:12-slim
        # Versions are not pinned, so that each build gets Debian's security updates.
        # hadolint ignore=DL3008
        RUN apt-get update \
            && apt-get install -y --no-install-recommends curl libedit2 libluajit-5.1-2 libssl3 libxxhash0 \
            && rm -rf /var/lib/apt/lists/* \
            && install -d -m 0700 -o 10001 -g 10001 /data
        COPY a2 /usr/local/bin/a2
        USER 10001:10001
        WORKDIR /data
        VOLUME /data
        # Port 9121 has no TLS, so it serves only metrics and probes.
        ENV A2_BIND=0.0.0.0 A2_DATA_DIR=/data/a2 A2_HTTP=0.0.0.0:9121 A2_HTTP_COMMANDS=no
        EXPOSE 6379 9121 16379
        HEALTHCHECK --start-period=5m CMD ["curl", "-fsS", "http://127.0.0.1:9121/health"]
        ENTRYPOINT ["a2"]
        CMD ["serve"]

        """#

    private static let regions = ["eu", "us", "asia"]

    public static let compose = """
        # Three regions with TLS. Build the image of `a2 generate dockerfile`, and then, in this file's directory:
        #   mkdir -m 700 secrets
        #   openssl rand -hex 32 > secrets/peers
        #   openssl rand -hex 32 > secrets/password
        #   a2 certificates authority --dir secrets
        #   a2 certificates server --dir secrets localhost 127.0.0.1 \(regions.joined(separator: " "))
        #   chmod 644 secrets/peers secrets/password secrets/localhost.*
        #   docker compose up -d
        #   a2 console -p 7001 --cacert secrets/ca.crt --password-file secrets/password
        # The containers' user has to read these files, and the directory's mode keeps other users out.
        # Metrics: http://localhost:9121/metrics, and ports 9122 and 9123.
        # To simulate a network partition: docker network disconnect a2_between a2-eu-1
        name: a2
        services:
        \(regions.indices.map(service).joined(separator: "\n"))
        networks:
          between: {internal: true}
        \(regions.map { "  \($0): {}" }.joined(separator: "\n"))
        volumes:
        \(regions.map { "  \($0): {}" }.joined(separator: "\n"))
        secrets:
          peers: {file: secrets/peers}
          password: {file: secrets/password}
          localhost.crt: {file: secrets/localhost.crt}
          localhost.key: {file: secrets/localhost.key}

        """

    private static func service(_ index: Int) -> String {
        let region = regions[index]
        return """
              \(region):
                image: a2:\(Version.number)
                restart: unless-stopped
                stop_grace_period: 90s
                environment:
                  A2_NODE_ID: "\(index + 1)"
                  A2_REGION: \(region)
                  A2_ADVERTISE: \(region):16379
                  A2_PEER: \(regions.map { "\($0):16379" }.joined(separator: " "))
                  A2_PEER_SECRET_FILE: /run/secrets/peers
                  A2_PASSWORD_FILE: /run/secrets/password
                  A2_HTTP_COMMANDS: "no"
                  A2_PORT: "0"
                  A2_TLS_PORT: "6379"
                  A2_CLUSTER_ANNOUNCE_HOSTNAME: localhost
                  A2_CLUSTER_ANNOUNCE_TLS_PORT: "\(7001 + index)"
                  A2_TLS_CERT_FILE: /run/secrets/localhost.crt
                  A2_TLS_KEY_FILE: /run/secrets/localhost.key
                ports: ["127.0.0.1:\(7001 + index):6379", "127.0.0.1:\(9121 + index):9121"]
                networks: [\(region), between]
                volumes: ["\(region):/data"]
                secrets: [peers, password, localhost.crt, localhost.key]
            """
    }

    public static let kubernetes = #"""
        # Three nodes, for Kubernetes 1.28 and later. Push the image of `a2 generate dockerfile`, name it below, and then:
        #   a2 certificates authority
        #   a2 certificates server a2 a2.NAMESPACE.svc localhost 127.0.0.1 '*.a2-peers.NAMESPACE.svc'
        #   kubectl create secret generic a2 --from-file=certificates/a2.crt --from-file=certificates/a2.key \
        #       --from-literal=peers=$(openssl rand -hex 32) --from-literal=password=$(openssl rand -hex 32)
        #   kubectl apply -f a2.yaml
        apiVersion: apps/v1
        kind: StatefulSet
        metadata: {name: a2}
        spec:
          serviceName: a2-peers
          # Before scaling down, run A2.LEAVE on the last node. If it returns with its old volume, it joins as a new node.
          replicas: 3
          ordinals: {start: 1}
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
                - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: a2}}}
              containers:
                - name: a2
                  image: a2:\#(Version.number)
                  env:
                    - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                    - {name: A2_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                    - {name: A2_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
                    - {name: A2_ADVERTISE, value: "$(A2_NAME).a2-peers.$(NAMESPACE).svc:16379"}
                    # All initial pods. They found the cluster once all of them run; pods that are added later join it.
                    - {name: A2_PEER, value: "a2-1.a2-peers.$(NAMESPACE).svc:16379 a2-2.a2-peers.$(NAMESPACE).svc:16379 a2-3.a2-peers.$(NAMESPACE).svc:16379"}
                    - {name: A2_PEER_SECRET_FILE, value: /secrets/peers}
                    - {name: A2_PASSWORD_FILE, value: /secrets/password}
                    - {name: A2_HTTP_COMMANDS, value: "no"}
                    - {name: A2_PORT, value: "0"}
                    - {name: A2_TLS_PORT, value: "6379"}
                    - {name: A2_TLS_CERT_FILE, value: /secrets/a2.crt}
                    - {name: A2_TLS_KEY_FILE, value: /secrets/a2.key}
                    - {name: A2_THREADS, value: "2"}
                    - {name: A2_MAXMEMORY, value: 1gb}
                  resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 2Gi}}
                  ports: [{name: clients, containerPort: 6379}, {name: http, containerPort: 9121}, {name: peers, containerPort: 16379}]
                  startupProbe: {httpGet: {path: /health, port: http}, periodSeconds: 5, failureThreshold: 720}
                  livenessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5, failureThreshold: 6}
                  readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
                  securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
                  volumeMounts: [{name: data, mountPath: /data}, {name: secrets, mountPath: /secrets, readOnly: true}]
              volumes: [{name: secrets, secret: {secretName: a2, defaultMode: 288}}]
          volumeClaimTemplates:
            - metadata: {name: data}
              spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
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
              from: [{podSelector: {matchLabels: {app: a2}}}]
        # With the Prometheus Operator:
        # ---
        # apiVersion: monitoring.coreos.com/v1
        # kind: ServiceMonitor
        # metadata: {name: a2}
        # spec: {jobLabel: app, selector: {matchLabels: {app: a2}}, endpoints: [{port: http}]}

        """#
}
