{{- define "holdfast.secret" -}}
{{ .Values.auth.existingSecret | default (include "holdfast.name" .) }}
{{- end }}

{{- define "holdfast.hasPreviousPassword" -}}
{{- with .Values.auth }}{{ if empty .existingSecret | ternary .previousPassword .hasPreviousPassword }}yes{{ end }}{{ end }}
{{- end }}

{{/* A pod annotation, so that a new password restarts the pod. derivePassword is scrypt, with the Service's name as its salt. */}}
{{- define "holdfast.passwordChecksum" -}}
{{- $text := print .Values.auth.password "\n" .Values.auth.previousPassword -}}
checksum/passwords: {{ derivePassword 1 "maximum" $text (include "holdfast.service" .) "holdfast" | sha256sum | quote }}
{{- end }}

{{/* The server's arguments. Kubernetes replaces the variables, so the pod's spec has no password. */}}
{{- define "holdfast.arguments" -}}
[
  --deployment-host, $(NODE), --availability-zone, $(ZONE), --masterauth, $(PEER_PASSWORD),
  --user, holdfast-peer, "on", ">$(PEER_PASSWORD)", "%W~*", +deployment, +ping, +psync, +replconf, +cluster|syncslots,
  {{- range $index, $user := keys .Values.auth.users | sortAlpha }}
  --user, {{ quote $user }}, "on", ">$(USER_{{ $index }})", {{ range regexSplit "\\s+" (get $.Values.auth.users $user | trim) -1 }}{{ replace "$" "$$" . | quote }}, {{ end }}
  {{- end }}
  --user, default, "on", ">$(REDISCLI_AUTH)", {{ if include "holdfast.hasPreviousPassword" . }}">$(PREVIOUS_PASSWORD)", {{ end }}"~*", "&*", +@all
]
{{- end }}

{{/* The variables of those arguments. */}}
{{- define "holdfast.variables" -}}
{{- $secrets := dict "REDISCLI_AUTH" "password" "PEER_PASSWORD" "peer-password" }}
{{- if include "holdfast.hasPreviousPassword" . }}{{ $_ := set $secrets "PREVIOUS_PASSWORD" "previous-password" }}{{ end }}
{{- range $index, $user := keys .Values.auth.users | sortAlpha }}{{ $_ := set $secrets (print "USER_" $index) (print "user-" $user) }}{{ end -}}
- name: NODE
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
- name: ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- range $variable, $key := $secrets }}
- name: {{ $variable }}
  valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" $ }}, key: {{ $key }}}}
{{- end }}
{{- end }}
