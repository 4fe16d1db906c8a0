{{- with .Values.backup }}
{{- if .location }}
{{- $name := print (include "holdfast.name" $) "-backup" }}
{{- $labels := include "holdfast.labels" (list $ "backup") }}
{{- $selector := include "holdfast.selector" (list $ "backup") }}
{{- $arguments := list "--follow" "--metrics" "[::]:9121" "--snapshot-every" .snapshotEvery "--keep" .keep }}
{{- range .recipients }}{{ $arguments = concat $arguments (list "--recipient" .) }}{{ end }}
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
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        {{- include "holdfast.passwordChecksum" $ | nindent 8 }}
    spec:
      # A pod that is stopped while the location is down first uploads the writes that wait.
      terminationGracePeriodSeconds: 3600
      serviceAccountName: {{ .serviceAccount | quote }}
      {{- include "holdfast.tool" $tool | nindent 6 }}
{{- with include "holdfast.spoolSize" $ }}
---
# The writes that wait for the location outlast the pod, and its successor uploads them.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-spool
  labels: {{ $labels }}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: {{ quote . }}}}
  {{- with $.Values.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
{{- end }}
---
# The ServiceMonitor finds it by these labels.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.labels" (list $ "server") }}
spec:
  clusterIP: None
  selector: {{ $selector }}
  ports: [{name: metrics, port: 9121}]
{{- end }}
{{- end }}
