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
