{{/* Takes the root, a security context's defaults, and the value that overrides them. */}}
{{- define "holdfast.securityContext" -}}
{{- $root := first . }}
{{- $context := index . 1 }}
{{- $value := last . | default dict }}
{{- $adapt := ((($root.Values.global).compatibility).openshift).adaptSecurityContext | default "auto" }}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") ($root.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
  {{- /* OpenShift assigns these IDs. */}}
  {{- $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}
{{- end }}
{{- range $key, $setting := omit $value "enabled" }}{{ $_ := set $context $key $setting }}{{ end }}
{{- dig "enabled" true $value | ternary $context dict | toJson }}
{{- end }}

{{/* What every pod's spec has. */}}
{{- define "holdfast.pod" -}}
{{- $security := dict "runAsNonRoot" true "runAsUser" 999 "runAsGroup" 999 "fsGroup" 999 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
enableServiceLinks: false
securityContext: {{ include "holdfast.securityContext" (list . $security .Values.podSecurityContext) }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "holdfast.container" -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- $version := .Values.image.digest | empty | ternary (print ":" (.Values.image.tag | default .Chart.AppVersion)) (print "@" .Values.image.digest) -}}
image: {{ print (list .Values.image.registry .Values.image.repository | compact | join "/") $version | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ include "holdfast.securityContext" (list . $security .Values.containerSecurityContext) }}
{{- end }}

{{/* The configuration is an annotation of the pod, so that each revision keeps its own. */}}
{{- define "holdfast.configAnnotation" -}}
holdfast/config: |
  {{- include "holdfast.config" . | nindent 2 }}
{{- end }}

{{- define "holdfast.configVolume" -}}
- name: config
  downwardAPI:
    items: [{path: holdfast.conf, fieldRef: {fieldPath: "metadata.annotations['holdfast/config']"}}]
{{- end }}

{{- define "holdfast.toolResources" -}}
{{- $default := dict "requests" (dict "cpu" "10m" "memory" "32Mi") "limits" (dict "memory" "256Mi") }}
{{- (.Values.tools).resources | default $default | toJson }}
{{- end }}

{{/* The spec of a pod that runs a tool. Takes the root, a subcommand and its arguments. */}}
{{- define "holdfast.tool" -}}
{{- $root := first . }}
{{- $tls := $root.Values.tls.secret }}
{{- $options := empty $tls | ternary list (splitList " " "--tls --cacert /tls/ca.crt --cert /tls/tls.crt --key /tls/tls.key") }}
{{- $command := splitList " " (index . 1) }}
{{- $backup := eq (first $command) "backup" | ternary $root.Values.backup dict }}
{{- /* While a password changes, only the previous one is accepted by all servers. The hook runs before the chart's own Secret changes. */}}
{{- $usesPrevious := and (or (ne (first $command) "scale") $root.Values.auth.existingSecret) (include "holdfast.hasPreviousPassword" $root) }}
{{- include "holdfast.pod" $root }}
automountServiceAccountToken: false
containers:
  - name: {{ first $command }}
    {{- include "holdfast.container" $root | nindent 4 }}
    {{- if eq (first $command) "scale" }}
    # UPGRADE(0.4): its servers have no holdfast-admin, and their default user is an administrator.
    command: [sh, -c, 'holdfast "$@" --user holdfast-admin || REDISCLI_AUTH=$PASSWORD exec holdfast "$@"', sh]
    {{- else }}
    command: [holdfast]
    {{- end }}
    {{- /* `helm test` connects as an application does. */}}
    {{- $isClient := eq (first $command) "cli" }}
    {{- $user := has (first $command) (list "cli" "scale") | ternary list (list "--user" "holdfast-admin") }}
    args: {{ concat $command $options $user (slice . 2) | toJson }}
    env:
      {{- if not $isClient }}
      - name: REDISCLI_AUTH
        valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" $root }}, key: peer-password}}
      {{- end }}
      - name: {{ ternary "REDISCLI_AUTH" "PASSWORD" $isClient }}
        valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" $root }}, key: {{ if $usesPrevious }}previous-{{ end }}password}}
    {{- with $backup.existingSecret }}
    envFrom: [{secretRef: {name: {{ quote . }}}}]
    {{- end }}
    resources: {{ with $backup.resources }}{{ toJson . }}{{ else }}{{ include "holdfast.toolResources" $root }}{{ end }}
    volumeMounts:
      - {name: tmp, mountPath: /tmp}
      {{- if $backup }}
      - {name: tmp, mountPath: /var/tmp}
      {{- end }}
      {{- if $tls }}
      - {name: tls, mountPath: /tls}
      {{- end }}
      {{- if $backup.volume }}
      - {name: backups, mountPath: /backups}
      {{- end }}
volumes:
  {{- if and $backup (include "holdfast.spoolSize" $root) }}
  - {name: tmp, persistentVolumeClaim: {claimName: {{ include "holdfast.name" $root }}-backup-spool}}
  {{- else }}
  - {name: tmp, emptyDir: {}}
  {{- end }}
  {{- if $tls }}
  - {name: tls, secret: {secretName: {{ $tls }}}}
  {{- end }}
  {{- with $backup.volume }}
  - {{ merge (dict "name" "backups") . | toJson }}
  {{- end }}
{{- end }}

{{/* With fewer than minDomains nodes, the scheduler puts only one pod on each. */}}
{{- define "holdfast.spread" -}}
{{- $name := include "holdfast.name" . }}
{{- /* While the volumes grow, there are only the pods. */}}
{{- $pod := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" dict }}
{{- $pod = $pod | default (lookup "v1" "Pod" .Release.Namespace (print $name "-0")) }}
{{- $former := dig "spec" "topologySpreadConstraints" (list dict) $pod | first }}
{{- /* More than three pods must be able to share two nodes while the third is drained. */}}
{{- $domains := eq (include "holdfast.pods" .) "3" | ternary 3 2 }}
{{- /* A release without minDomains may be running on one node. */}}
{{- if and (eq (get $former "whenUnsatisfiable") "DoNotSchedule") (le (get $former "minDomains" | int) 1) }}{{ $domains = 1 }}{{ end }}
{{- $domains = .Values.spread.minDomains | default $domains }}
{{- range $key, $rule := dict "kubernetes.io/hostname" .Values.spread.nodes "topology.kubernetes.io/zone" .Values.spread.zones }}
- topologyKey: {{ $key }}
  whenUnsatisfiable: {{ $rule }}
  {{- if and (eq $rule "DoNotSchedule") (hasSuffix "hostname" $key) }}
  minDomains: {{ $domains }}
  {{- end }}
  maxSkew: 1
  nodeTaintsPolicy: Honor
  labelSelector:
    matchLabels: {{ include "holdfast.selector" (list $ "server") }}
{{- end }}
{{- end }}
