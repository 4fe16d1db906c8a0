{{- $name := include "holdfast.name" . }}
{{- $old := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- if and $old (ne (contains "\ncluster-enabled yes" (index $old.data "holdfast.conf")) (gt (int .Values.shards) 1)) }}
{{- fail "shards: a release cannot change between a replica set (1) and a cluster. Install a second release, and copy the data" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.serverLabels" . }}
data:
  holdfast.conf: |
    {{- include "holdfast.config" . | nindent 4 }}
{{- with .Values.auth }}
{{- if not .existingSecret }}
{{- $kept := (lookup "v1" "Secret" $.Release.Namespace $name).data | default dict }}
{{- $keys := list "password" "peer-password" }}
{{- range $user, $_ := .users }}{{ $keys = append $keys (print "user-" $user) }}{{ end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.serverLabels" $ }}
data:
  {{- range $key := $keys }}
  {{ $key }}: {{ eq $key "password" | ternary (b64enc $.Values.auth.password) "" | default (get $kept $key) | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
  {{- with .previousPassword }}
  previous-password: {{ b64enc . | quote }}
  {{- end }}
{{- end }}
{{- end }}
