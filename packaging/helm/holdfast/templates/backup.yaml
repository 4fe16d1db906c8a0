{{- with .Values.backup }}
{{- if .location }}
{{- $name := print (include "holdfast.name" $) "-backup" }}
{{- $labels := printf "{%s, app.kubernetes.io/component: backup}" (include "holdfast.labels" $) }}
{{- $arguments := list "--follow" "--metrics" "0.0.0.0:9121" "--snapshot-every" .snapshotEvery "--keep" .keep }}
{{- $tool := concat (list $ "backup create") $arguments (list (print (include "holdfast.peers" $) ":6379") .location) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  # A log has one writer.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        checksum/password: {{ sha256sum $.Values.auth.previousPassword }}{{ $.Values.auth.hasPreviousPassword }}
    spec:
      serviceAccountName: {{ .serviceAccount | quote }}
      {{- include "holdfast.tool" $tool | nindent 6 }}
---
# The ServiceMonitor finds it by these labels.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.serverLabels" $ }}
spec:
  clusterIP: None
  selector: {{ $labels }}
  ports: [{name: metrics, port: 9121}]
{{- end }}
{{- end }}
