{{- $name := include "holdfast.name" . }}
{{- if .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson .Values.metrics.labels }}
spec:
  selector:
    matchLabels: {{ include "holdfast.serverLabels" . }}
  # The rules expect the job `holdfast`.
  jobLabel: app.kubernetes.io/name
  endpoints: [{port: metrics}]
{{- end }}
{{- if .Values.metrics.alertRules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson .Values.metrics.labels }}
spec:
  {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
{{- $labels := printf "{%s, app.kubernetes.io/component: dashboard}" (include "holdfast.labels" .) }}
---
# It listens only inside its pod, for kubectl port-forward.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-dashboard
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        checksum/password: {{ sha256sum .Values.auth.previousPassword }}{{ .Values.auth.hasPreviousPassword }}
    spec:
      {{- include "holdfast.tool" (list . "dashboard" (print (include "holdfast.peers" .) ":6379")) | nindent 6 }}
{{- end }}
