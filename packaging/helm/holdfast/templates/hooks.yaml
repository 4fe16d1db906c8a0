{{- $name := include "holdfast.name" . }}
{{- $labels := printf "{%s, app.kubernetes.io/component: tool}" (include "holdfast.labels" .) }}
{{- /* An upgrade that keeps all pods must work even if the hook cannot read the servers, as when it turns TLS on. */}}
{{- $pods := dig "spec" "replicas" -1 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- $keepsPods := and (ge $pods 0) (le $pods (include "holdfast.pods" . | int)) }}
# Before an upgrade or rollback removes pods, this moves the data off them. Otherwise it does nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-in
  labels: {{ $labels }}
  annotations:
    helm.sh/hook: {{ ternary "pre-rollback" "pre-upgrade,pre-rollback" $keepsPods }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      restartPolicy: Never
      {{- include "holdfast.tool" (list . "scale" "--only-in" "--shards" (toString .Values.shards) "--replicas" (toString .Values.replicas) (print (include "holdfast.peers" .) ":6379")) | nindent 6 }}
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
  {{- include "holdfast.tool" (list . "cli" "-e" "-h" (print $name "." .Release.Namespace ".svc." .Values.clusterDomain) "EVAL" $script "1" "holdfast:helm-test") | nindent 2 }}
