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
