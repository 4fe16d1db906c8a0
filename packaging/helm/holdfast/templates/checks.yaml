{{- /* Refuses the changes that would lose the data or fail halfway. It renders nothing. */}}
{{- $name := include "holdfast.name" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}

{{- $existing := list $live }}
{{- if and .Release.IsUpgrade (not $live) }}
{{- $existing = (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- end }}
{{- range compact ($existing | default list) }}
{{- $labels := .spec.selector.matchLabels | default dict }}
{{- if eq (get $labels "app.kubernetes.io/instance") $.Release.Name }}
  {{- $chart := dig "metadata" "annotations" "holdfast/chart" "" . }}
  {{- if and (not $chart) (eq (get $labels "app.kubernetes.io/name") "holdfast") }}
    {{- fail (printf "%s is from a chart older than 0.4.0. Upgrade it to 0.4.0 first" .metadata.name) }}
  {{- else if and (not $live) (eq $chart $.Chart.Name) }}
    {{- /* Under another name, new pods with empty volumes would replace the servers. */}}
    {{- fail (printf "nameOverride, fullnameOverride: the data is in %s, and an upgrade cannot rename that to %s" .metadata.name $name) }}
  {{- end }}
{{- end }}
{{- end }}

{{- $config := dig "spec" "template" "metadata" "annotations" "holdfast/config" "" $live }}
{{- if and $config (ne (contains "\ncluster-enabled yes" $config) (gt (int .Values.shards) 1)) }}
{{- fail "shards: a release cannot change between a replica set (1) and a cluster. Install a second release, and copy the data" }}
{{- end }}

{{- range dig "spec" "volumeClaimTemplates" list $live }}
{{- $size := .spec.resources.requests.storage }}
{{- if and $.Values.persistence.enabled (ne (include "holdfast.bytes" $size) (include "holdfast.bytes" $.Values.persistence.size)) }}
{{- fail (printf "persistence.size: the StatefulSet has %s, and Kubernetes cannot change that in place. See 'Grow the volumes' in docs/start/kubernetes.md" $size) }}
{{- end }}
{{- end }}

{{- if and (.Values.backup.location | default "" | hasPrefix "/") (not .Values.backup.volume) }}
{{- fail "backup.location: a directory needs backup.volume, such as {persistentVolumeClaim: {claimName: backups}}" }}
{{- end }}
{{- if and .Values.backup.recipients (.Values.backup.rehearsal).schedule (not (.Values.backup.rehearsal).existingSecret) }}
{{- fail "backup.rehearsal: encrypted backups need backup.rehearsal.existingSecret, a Secret whose key 'identity' has the secret keys" }}
{{- end }}
