{{/* UPGRADE(0.4): this repeats the safe defaults, because image.tag may still name that release, which lacks them. */}}
{{- define "holdfast.config" -}}
deployment-name {{ include "holdfast.name" . }}
deployment-peers {{ include "holdfast.peers" . }}
deployment-shards {{ .Values.shards }}
deployment-replicas {{ .Values.replicas }}
deployment-protected-mode yes
cluster-enabled {{ gt (int .Values.shards) 1 | ternary "yes" "no" }}
masteruser holdfast-peer
proxy-port 6380
{{- if (.Values.readService).enabled }}
proxy-read-port 6381
{{- end }}
{{- with include "holdfast.maintenanceAddress" . }}
proxy-maintenance-address {{ . }}
{{- end }}
metrics-port 9121
{{- $limit := dig "limits" "memory" 0 (.Values.resources | default dict) | include "holdfast.bytes" }}
{{- if ne $limit "0" }}
maxmemory {{ mulf $limit .Values.maxmemoryPercent 0.01 | floor | int64 }}
{{- end }}
dir /data
save ""
{{- with .Values.persistence }}
{{- if .enabled }}
appendonly yes
appendfsync {{ .appendfsync }}
{{- else }}
appendonly no
{{- end }}
{{- if not (and .enabled (eq .appendfsync "always")) }}
lossless-auto-takeover yes
{{- end }}
{{- end }}
{{- /* A rolling update deletes the next pod even if one with a lower number is down. */}}
shutdown-on-sigterm "safe failover"
{{- if .Values.tls.secret }}
port 0
tls-port 6379
tls-replication yes
tls-cluster yes
tls-cert-file /tls/tls.crt
tls-key-file /tls/tls.key
tls-ca-cert-file /tls/ca.crt
tls-auth-clients {{ .Values.tls.requireClientCertificates | ternary "yes" "no" }}
tls-auto-reload-interval 10
{{- end }}
{{ .Values.config }}
{{- end }}
