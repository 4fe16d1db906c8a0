{{- /* The pods of release 0.3 mount this ConfigMap. It stays unchanged while the first pod, which is updated last, may be one of them. */}}
{{- $name := include "holdfast.name" . }}
{{- $former := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "holdfast.conf" "" }}
{{- if and $former (not (lookup "v1" "Pod" .Release.Namespace (print $name "-0") | dig "metadata" "annotations" "holdfast/config" "")) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.labels" (list . "server") }}
data:
  holdfast.conf: {{ toJson $former }}
{{- end }}
