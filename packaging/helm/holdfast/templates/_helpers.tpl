{{- define "holdfast.name" -}}
{{ ternary .Release.Name (print .Release.Name "-holdfast") (contains "holdfast" .Release.Name) | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The name that resolves to all servers. */}}
{{- define "holdfast.peers" -}}
{{ include "holdfast.name" . }}-servers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "holdfast.pods" -}}
{{ max 3 (mul .Values.shards (add1 .Values.replicas)) }}
{{- end }}

{{- define "holdfast.secret" -}}
{{ .Values.auth.existingSecret | default (include "holdfast.name" .) }}
{{- end }}

{{/* These and the component identify a pod. They fit into a flow mapping. */}}
{{- define "holdfast.labels" -}}
app.kubernetes.io/name: holdfast, app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "holdfast.serverLabels" -}}
{ {{- include "holdfast.labels" . }}, app.kubernetes.io/component: server}
{{- end }}

{{/* In bytes. 0, without a memory limit, means no limit. */}}
{{- define "holdfast.maxmemory" -}}
{{- $limit := dig "limits" "memory" 0 (.Values.resources | default dict) }}
{{- $limit = kindIs "string" $limit | ternary $limit (int64 $limit | toString) }}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- mulf (regexFind "^[0-9.]+" $limit) (get $units (regexFind "[A-Za-z]*$" $limit)) .Values.maxmemoryPercent 0.01 | floor | int64 }}
{{- end }}

{{/* What every pod's spec has. */}}
{{- define "holdfast.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "holdfast.container" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The spec of a pod that runs a tool. Takes the root, a subcommand and its arguments. */}}
{{- define "holdfast.tool" -}}
{{- $root := first . }}
{{- $tls := $root.Values.tls.secret }}
{{- $options := empty $tls | ternary list (splitList " " "--tls --cacert /tls/ca.crt --cert /tls/tls.crt --key /tls/tls.key") }}
{{- $command := splitList " " (index . 1) }}
{{- $backup := eq (first $command) "backup" | ternary $root.Values.backup dict }}
{{- include "holdfast.pod" $root }}
containers:
  - name: {{ first $command }}
    {{- include "holdfast.container" $root | nindent 4 }}
    command: [holdfast]
    args: {{ concat $command $options (slice . 2) | toJson }}
    env:
      - name: REDISCLI_AUTH
        valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" $root }}, key: password}}
    {{- with $backup.existingSecret }}
    envFrom: [{secretRef: {name: {{ quote . }}}}]
    {{- end }}
    resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 256Mi}}
    volumeMounts:
      - {name: tmp, mountPath: /tmp}
      {{- if $tls }}
      - {name: tls, mountPath: /tls}
      {{- end }}
      {{- if $backup.volume }}
      - {name: backups, mountPath: /backups}
      {{- end }}
volumes:
  - {name: tmp, emptyDir: {}}
  {{- if $tls }}
  - {name: tls, secret: {secretName: {{ $tls }}}}
  {{- end }}
  {{- with $backup.volume }}
  - {{ merge (dict "name" "backups") . | toJson }}
  {{- end }}
{{- end }}
