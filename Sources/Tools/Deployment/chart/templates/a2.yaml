{{- /* Checks what the schema cannot, and defines variables. A size with an unknown unit counts as 0. */}}
{{- if gt (add .Values.firstNodeID .Values.size) 256 }}{{ fail "node ids end at 255" }}{{ end }}
{{- if gt (int .Values.copies) (int .Values.size) }}{{ fail "copies cannot be more than size" }}{{ end }}
{{- if and .Values.backups.to (not .Values.backups.publicKey) (not .Values.backups.unencrypted) }}
{{- fail "backups.to needs backups.publicKey, which a2 backup key prints, or backups.unencrypted=true" }}
{{- end }}
{{- /* YAML reads yes and no as booleans. */}}
{{- define "a2.option" }}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}{{ else if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}
{{- define "a2.bytes" }}
{{- $units := dict "" 1 "b" 1 "k" 1e3 "m" 1e6 "g" 1e9 "t" 1e12 }}
{{- $units = merge $units (dict "kb" 1024 "mb" 1048576 "gb" 1073741824 "tb" 1099511627776) }}
{{- $number := regexFind "^[0-9.]*" . }}
{{- trimPrefix $number . | lower | replace "i" "b" | get $units | mulf $number | int64 }}
{{- end }}
{{- $tierBytes := include "a2.bytes" (.Values.storage.tierSize | default "") | int64 }}
{{- $volumeBytes := include "a2.bytes" .Values.storage.size | int64 }}
{{- if and $volumeBytes (gt (mul 4 $tierBytes) $volumeBytes) }}
{{- fail "storage.size must be at least four times storage.tierSize; see a2 help tier" }}
{{- end }}
{{- $name := .Release.Name }}
{{- $labels := printf "{app: %s, app.kubernetes.io/name: a2, app.kubernetes.io/instance: %s}" $name $name }}
{{- $annotations := deepCopy .Values.podAnnotations }}
{{- if .Values.monitoring.annotations }}
{{- $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9121") }}
{{- end }}
{{- $annotations = toJson $annotations }}
{{- $podDomain := .Values.domain | default (printf "%s-peers.%s.svc" .Release.Name .Release.Namespace) }}
{{- $ids := untilStep (int .Values.firstNodeID) (int (add .Values.firstNodeID .Values.size)) 1 }}
{{- /* Three pods at most, so that a change of size restarts none. */}}
{{- $peers := "" }}
{{- range slice $ids 0 (min .Values.size 3) }}{{ $peers = printf "%s%s-%d.%s:16379 " $peers $name . $podDomain }}{{ end }}
{{- $peers = print $peers (join " " .Values.join) }}
{{- $isOneRegion := not (or .Values.domain .Values.join) }}
{{- $scheme := ternary "rediss" "redis" .Values.tls.enabled }}
{{- $zoneRule := "ScheduleAnyway" }}
{{- if .Values.zones }}{{ $zoneRule = print "DoNotSchedule, minDomains: " .Values.zones }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ toJson .Values.size }}
  ordinals: {start: {{ toJson .Values.firstNodeID }}}
  # No pod of a new cluster is ready before the first three run.
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: {{ $name }}}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ $annotations }}
    spec:
      # Service links for a service named a2 would set A2_PORT.
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity: {{ toJson .Values.affinity }}
      priorityClassName: {{ toJson .Values.priorityClassName }}
      serviceAccountName: {{ $name }}
      securityContext: {runAsNonRoot: true, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: settings, configMap: {name: {{ $name }}}}
        - name: secrets
          projected:
            defaultMode: 288
            sources:
              - secret: {name: {{ toJson .Values.secretName }}}
{{- if .Values.tls.enabled }}
              - secret: {name: {{ toJson .Values.tls.secretName }}}
{{- end }}
        - {name: scratch, emptyDir: {}}
{{- if .Values.zones }}
{{- /* A pod cannot see the labels of its machine. Only the container zone gets the token that may read them. */}}
        - {name: api, projected: {sources: [{serviceAccountToken: {path: token}}, {configMap: {name: kube-root-ca.crt}}]}}
      initContainers:
        - name: zone
          image: {{ toJson .Values.image }}
          command: [sh, -ec]
          args:
            - |
              curl -fsS --cacert /api/ca.crt -H "Authorization: Bearer `cat /api/token`" \
                  "https://kubernetes.default.svc/api/v1/nodes/$MACHINE" |
                  sed -n 's|.*"topology.kubernetes.io/zone": *"\([^"]*\)".*|\1|p' > /tmp/zone
              grep . /tmp/zone
          env: [{name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          resources: {{ toJson .Values.resources }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: api, mountPath: /api}, {name: scratch, mountPath: /tmp}]
{{- end }}
      terminationGracePeriodSeconds: 90
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: {{ $zoneRule }}, labelSelector: {matchLabels: {app: {{ $name }}}}}
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: {{ $name }}}}}
      containers:
        - name: a2
          image: {{ toJson .Values.image }}
          command: [sh, /etc/a2/start]
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: A2_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: A2_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: A2_REGION, value: {{ toJson .Values.region }}}
            - {name: A2_ADVERTISE, value: "$(A2_NAME).{{ $podDomain }}:16379"}
            # These pods found the cluster once all of them run. Any others join it.
            - {name: A2_PEER, value: "{{ $peers }}"}
            # The key is lost with a volume. The secret then admits the pod with a new one.
            - {name: A2_PEER_KEY_FILE, value: /data/peer.key}
            - {name: A2_PEER_SECRET_FILE, value: /secrets/peers}
            - {name: A2_PASSWORD_FILE, value: /secrets/password}
            - {name: A2_HTTP_COMMANDS, value: "no"}
            - {name: A2_THREADS, value: "{{ toJson .Values.threads }}"}
            - {name: A2_MAXMEMORY, value: {{ toJson .Values.maxmemory }}}
{{- if .Values.copies }}
            - {name: A2_COPIES, value: "{{ toJson .Values.copies }}"}
{{- end }}
{{- if .Values.storage.tierSize }}
            - {name: A2_TIER_DIR, value: /data/tier}
            - {name: A2_TIER_SIZE, value: "{{ $tierBytes }}"}
{{- end }}
{{- if .Values.tls.enabled }}
            - {name: A2_PORT, value: "0"}
            - {name: A2_TLS_PORT, value: "6379"}
            - {name: A2_TLS_CERT_FILE, value: /secrets/tls.crt}
            - {name: A2_TLS_KEY_FILE, value: /secrets/tls.key}
{{- end }}
{{- if .Values.options }}
{{- range $option, $value := .Values.options }}
            - {name: A2_{{ $option | upper | replace "-" "_" }}, value: {{ include "a2.option" $value | quote }}}
{{- end }}
{{- end }}
{{- if .Values.backups.to }}
            - {name: A2_BACKUP_TO, value: {{ toJson .Values.backups.to }}}
            - {name: A2_BACKUP_EVERY_SECONDS, value: "{{ toJson .Values.backups.everySeconds }}"}
            - {name: A2_BACKUP_KEEP_SECONDS, value: "{{ toJson .Values.backups.keepSeconds }}"}
            - {name: A2_BACKUP_PUBLIC_KEY, value: {{ toJson .Values.backups.publicKey }}}
{{- if .Values.backups.secretName }}
          envFrom: [{secretRef: {name: {{ toJson .Values.backups.secretName }}}}]
{{- end }}
{{- end }}
          resources: {{ toJson .Values.resources }}
          ports: [{name: clients, containerPort: 6379}, {name: http, containerPort: 9121}, {name: peers, containerPort: 16379}]
          startupProbe: {httpGet: {path: /health, port: http}, periodSeconds: 5, failureThreshold: 720}
          livenessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /tmp}, {name: secrets, mountPath: /secrets, readOnly: true}, {name: settings, mountPath: /etc/a2, readOnly: true}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ toJson .Values.storage.size }}}}
{{- if .Values.storage.className }}
        storageClassName: {{ toJson .Values.storage.className }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $name }}}
data:
  size: "{{ toJson .Values.size }}"
  a2.toml: |
    # The tools inside a pod verify their node and log in with this.
    [console.nodes.default]
    uri = "{{ $scheme }}://localhost:6379"
    password-file = "/secrets/password"
{{- if .Values.tls.enabled }}
    cacert = "/secrets/ca.crt"
{{- end }}
  start: |
    # A pod beyond the size never joins, because nothing would remove it from the cluster again.
    trap exit TERM
    until [ $((A2_NODE_ID - {{ toJson .Values.firstNodeID }})) -lt "$(cat /etc/a2/size)" ]; do
        echo "this pod is beyond the size of the set, and waits; see: a2 help kubernetes"
        sleep 5
    done
    if [ -s /tmp/zone ]; then export A2_ZONE="$(cat /tmp/zone)"; fi
    exec a2 serve
  resize: |
    # resize SIZE [FLAG...]: drains the members beyond SIZE, and admits the names within it again.
    set -eu
    [ "$1" -ge 1 ]
    last=$(({{ toJson .Values.firstNodeID }} + $1 - 1))
    former_last=$(({{ toJson .Values.firstNodeID }} + $(cat /etc/a2/size) - 1))
    shift
    # An upgrade that keeps the size has to work while the cluster is down.
    a2 console "$@" A2.READY || exit $((last != former_last))
    for id in $(seq {{ toJson .Values.firstNodeID }} "$last"); do
        a2 console "$@" A2.ADMIT "{{ $name }}-$id" 2>&1 | grep -q -e '^OK' -e 'no such retired name'
    done
    for id in $(seq "$former_last" -1 $((last + 1))); do
        members=$(a2 cluster status "$@") || [ $? = 1 ]
        echo "$members" | grep -q '^NAME '
        case $(echo "$members" | grep "^{{ $name }}-$id ") in
        "") ;;
        *" up "*) a2 cluster remove "{{ $name }}-$id" --yes --keep-secrets "$@" ;;
        *) echo "{{ $name }}-$id is not up, so its last writes would be lost: start it, or remove it by hand"; exit 1 ;;
        esac
    done
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  selector: {app: {{ $name }}}
  # A client reads its own writes while its connections go to one node.
  sessionAffinity: ClientIP
  ports: [{name: clients, port: 6379}]
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}-peers, labels: {app: {{ $name }}}}
spec:
  clusterIP: None
  # Nodes have to reach each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports: [{name: peers, port: 16379}, {name: http, port: 9121}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ $name }}}
spec: {maxUnavailable: {{ toJson .Values.maxUnavailable }}, selector: {matchLabels: {app: {{ $name }}}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ $name }}}
spec:
  podSelector: {matchLabels: {app: {{ $name }}}}
  ingress:
    - ports: [{port: 6379}, {port: 9121}]
    # With several regions this port is open. Links are encrypted, and need the secret.
    - ports: [{port: 16379}]
{{- if $isOneRegion }}
      from: [{podSelector: {matchLabels: {app: {{ $name }}}}}]
{{- end }}
{{- /* Peers dial one particular node, so each has its own address. */}}
{{- if .Values.domain }}
{{- range $ids }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ . }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $name }}-{{ . }}.{{ $podDomain }}
{{- if $.Values.loadBalancerAnnotations }}
{{- toYaml $.Values.loadBalancerAnnotations | nindent 4 }}
{{- end }}
spec:
  type: LoadBalancer
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }}}
  ports: [{name: peers, port: 16379}, {name: clients, port: 6379}]
{{- end }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $name }}, labels: {{ $labels }}, annotations: {{ toJson .Values.serviceAccountAnnotations }}}
{{- if .Values.zones }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $name }}-{{ .Release.Namespace }}-zones}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $name }}-{{ .Release.Namespace }}-zones}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-{{ .Release.Namespace }}-zones}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: "{{ .Release.Namespace }}"}]
{{- end }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: {{ $name }}}
spec: {jobLabel: app, selector: {matchLabels: {app: {{ $name }}}}, endpoints: [{port: http}]}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-resize
  annotations: {helm.sh/hook: "pre-upgrade,pre-rollback", helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  backoffLimit: 3
  template:
    spec:
      # Service links for a service named a2 would set A2_PORT.
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext: {runAsNonRoot: true, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: settings, configMap: {name: {{ $name }}}}
        - name: secrets
          projected:
            defaultMode: 288
            sources:
              - secret: {name: {{ toJson .Values.secretName }}}
{{- if .Values.tls.enabled }}
              - secret: {name: {{ toJson .Values.tls.secretName }}}
{{- end }}
      restartPolicy: Never
      containers:
        - name: resize
          image: {{ toJson .Values.image }}
          command: [sh, /etc/a2/resize, "{{ toJson .Values.size }}"]
          args:
            - --host={{ $name }}-{{ toJson .Values.firstNodeID }}.{{ $podDomain }}
            - --password-file=/secrets/password
{{- if .Values.tls.enabled }}
            - --cacert=/secrets/ca.crt
{{- end }}
          resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}, {name: settings, mountPath: /etc/a2, readOnly: true}]
