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

{{/* ACL rules as the elements of a list. */}}
{{- define "holdfast.rules" -}}
{{- range $index, $rule := regexSplit "\\s+" (trim .) -1 }}{{ if $index }}, {{ end }}{{ replace "$" "$$" $rule | quote }}{{ end }}
{{- end }}

{{/* The server's arguments. Kubernetes replaces the variables, so the pod's spec has no password. */}}
{{- define "holdfast.arguments" -}}
{{- /* Client libraries send these few administrative commands, which change nothing. */}}
{{- $rules := "~* &* +@all -@admin +config|get +client|list +role +sentinel -sentinel|failover" -}}
[
  --deployment-host, $(NODE), --availability-zone, $(ZONE), --masterauth, $(PEER_PASSWORD),
  --user, holdfast-peer, "on", ">$(PEER_PASSWORD)", "%W~*", +deployment, +ping, +psync, +replconf, +cluster|syncslots,
  --user, holdfast-admin, "on", ">$(PEER_PASSWORD)", "~*", "&*", +@all,
  {{- range $index, $user := keys .Values.auth.users | sortAlpha }}
  --user, {{ quote $user }}, "on", ">$(USER_{{ $index }})", {{ include "holdfast.rules" (get $.Values.auth.users $user) }},
  {{- end }}
  --user, default, "on", ">$(PASSWORD)", {{ if include "holdfast.hasPreviousPassword" . }}">$(PREVIOUS_PASSWORD)", {{ end }}{{ include "holdfast.rules" (.Values.auth.defaultRules | default $rules) }}
]
{{- end }}

{{/* The variables of those arguments, and the login of the tools that `kubectl exec` runs. */}}
{{- define "holdfast.variables" -}}
{{- $secrets := dict "PASSWORD" "password" "REDISCLI_AUTH" "peer-password" "PEER_PASSWORD" "peer-password" }}
{{- if include "holdfast.hasPreviousPassword" . }}{{ $_ := set $secrets "PREVIOUS_PASSWORD" "previous-password" }}{{ end }}
{{- range $index, $user := keys .Values.auth.users | sortAlpha }}{{ $_ := set $secrets (print "USER_" $index) (print "user-" $user) }}{{ end -}}
- {name: HOLDFAST_USER, value: holdfast-admin}
- name: NODE
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
- name: ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- range $variable, $key := $secrets }}
- name: {{ $variable }}
  valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" $ }}, key: {{ $key }}}}
{{- end }}
{{- end }}
