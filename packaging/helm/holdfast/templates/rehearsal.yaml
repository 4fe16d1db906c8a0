{{- $backup := .Values.backup }}
{{- $rehearsal := $backup.rehearsal | default dict }}
{{- if and $backup.location $rehearsal.schedule }}
{{- $labels := include "holdfast.labels" (list . "rehearsal") }}
{{- $identity := empty $rehearsal.existingSecret | ternary list (list "--identity" "/keys/identity") }}
apiVersion: batch/v1
kind: CronJob
metadata:
  # A CronJob's name has at most 52 characters.
  name: {{ include "holdfast.name" . | trunc 42 | trimSuffix "-" }}-rehearsal
  labels: {{ $labels }}
spec:
  schedule: {{ quote $rehearsal.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: {{ $labels }}
        spec:
          {{- include "holdfast.pod" . | nindent 10 }}
          restartPolicy: Never
          serviceAccountName: {{ quote $backup.serviceAccount }}
          automountServiceAccountToken: false
          {{- if $backup.volume }}
          # The volume may be attached to only one node.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: {{ include "holdfast.selector" (list . "backup") }}
          {{- end }}
          containers:
            - name: rehearsal
              {{- include "holdfast.container" . | nindent 14 }}
              command: [holdfast]
              args: {{ concat (list "backup" "rehearse" "--record") $identity (list $backup.location) | toJson }}
              {{- with $backup.existingSecret }}
              envFrom: [{secretRef: {name: {{ quote . }}}}]
              {{- end }}
              resources: {{ $rehearsal.resources | default dict | toJson }}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                {{- if $identity }}
                - {name: keys, mountPath: /keys}
                {{- end }}
                {{- if $backup.volume }}
                - {name: backups, mountPath: /backups}
                {{- end }}
          volumes:
            - {name: tmp, emptyDir: {}}
            {{- with $rehearsal.existingSecret }}
            - {name: keys, secret: {secretName: {{ quote . }}}}
            {{- end }}
            {{- with $backup.volume }}
            - {{ merge (dict "name" "backups") . | toJson }}
            {{- end }}
{{- end }}
