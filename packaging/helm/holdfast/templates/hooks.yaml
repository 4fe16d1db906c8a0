{{- $name := include "holdfast.name" . }}
{{- $labels := include "holdfast.labels" (list . "tool") }}
{{- /* `kubectl apply` cannot change a Job, so other values give the Jobs other names. */}}
{{- $version := print .Chart.Version (omit .Values "auth" | toJson) (toJson .Values.auth.users) (include "holdfast.hasPreviousPassword" .) | sha256sum | trunc 6 }}
{{- /* An included file may not exist before the upgrade. */}}
{{- if and (or .Values.config .Values.auth.users) (not (regexMatch "(?im)^\\s*include\\s" .Values.config)) }}
# A wrong directive or ACL rule fails the upgrade before it has changed anything.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ trunc 47 $name }}-check-{{ $version }}
  labels: {{ $labels }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        {{- include "holdfast.configAnnotation" . | nindent 8 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "holdfast.pod" . | nindent 6 }}
      containers:
        - name: check
          {{- include "holdfast.container" . | nindent 10 }}
          command: [holdfast, server, --check-config, /config/holdfast.conf]
          args: {{ include "holdfast.arguments" . | indent 12 | trim }}
          env: [{name: NODE, value: node}, {name: ZONE, value: zone}]
          resources: {{ include "holdfast.toolResources" . }}
          volumeMounts: [{name: config, mountPath: /config}]
      volumes:
        {{- include "holdfast.configVolume" . | nindent 8 }}
---
{{- end }}
{{- /* An upgrade that keeps all pods must work even if the hook cannot read the servers, as when it turns TLS on. */}}
{{- $pods := dig "spec" "replicas" -1 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- /* Every namespace has this ConfigMap. Argo CD and `helm template` cannot look anything up. */}}
{{- $canLookUp := lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt" | empty | not }}
{{- /* A parent chart may add this one in an upgrade. */}}
{{- $isNew := and $canLookUp (not (lookup "v1" "Service" .Release.Namespace $name)) }}
{{- $keepsPods := or $isNew (and (ge $pods 0) (le $pods (include "holdfast.pods" . | int))) }}
{{- $scale := list . "scale" "--only-in" "--shards" (toString .Values.shards) "--replicas" (toString .Values.replicas) }}
{{- /* Argo CD runs the hook before the first installation too, and only DNS can show that no pod exists yet. */}}
{{- if not $canLookUp }}{{ $scale = append $scale "--if-exists" }}{{ end }}
# Before an upgrade or rollback removes pods, this moves the data and the witnesses off them. Otherwise it does nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ trunc 47 $name }}-scale-in-{{ $version }}
  labels: {{ $labels }}
  annotations:
    helm.sh/hook: {{ ternary "pre-rollback" "pre-upgrade,pre-rollback" $keepsPods }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      restartPolicy: Never
      {{- include "holdfast.tool" (append $scale (print (include "holdfast.peers" .) ":6379")) | nindent 6 }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels: {{ $labels }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  {{- $script := "redis.call('SET', KEYS[1], 'ok') return assert(redis.call('GETDEL', KEYS[1]))" }}
  {{- include "holdfast.tool" (list . "cli" "-e" "-h" (include "holdfast.service" .) "EVAL" $script "1" "holdfast:helm-test") | nindent 2 }}
