{{- $name := include "holdfast.name" . }}
{{- if not .Values.auth.existingSecret }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $given := dict "password" (.Values.auth.password | default "" | b64enc) }}
{{- $keys := list "password" "peer-password" }}
{{- range $user, $_ := .Values.auth.users }}{{ $keys = append $keys (print "user-" $user) }}{{ end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.labels" (list . "server") }}
data:
  {{- range $keys }}
  {{ . }}: {{ get $given . | default (get $kept .) | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
  {{- with .Values.auth.previousPassword }}
  previous-password: {{ b64enc . | quote }}
  {{- end }}
{{- end }}
{{- if (.Values.serviceAccount).create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Values.serviceAccount.name | default $name | quote }}
  labels: {{ include "holdfast.labels" (list . "server") }}
  annotations: {{ .Values.serviceAccount.annotations | default dict | toJson }}
{{- end }}
