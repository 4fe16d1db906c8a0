{{- $name := include "holdfast.name" . }}
{{- $labels := merge dict (.Values.metrics.labels | default dict) (.Values.commonLabels | default dict) | toJson }}
{{- if .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{ include "holdfast.selector" (list . "server") }}
  endpoints:
    - port: metrics
      # The rules expect this job.
      relabelings: [{targetLabel: job, replacement: holdfast}]
{{- end }}
{{- if .Values.metrics.alertRules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
{{- $labels = include "holdfast.labels" (list . "dashboard") }}
---
# It listens only inside its pod, for kubectl port-forward.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-dashboard
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{ include "holdfast.selector" (list . "dashboard") }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        {{- include "holdfast.passwordChecksum" . | nindent 8 }}
    spec:
      {{- include "holdfast.tool" (list . "dashboard" (print (include "holdfast.peers" .) ":6379")) | nindent 6 }}
{{- end }}
