{{- $name := include "holdfast.name" . }}
{{- $labels := include "holdfast.labels" (list . "server") }}
{{- $selector := include "holdfast.selector" (list . "server") }}
{{- $hasReadService := (.Values.readService).enabled }}
# For clients. Every pod's proxy port leads to the right primary.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  {{- merge (pick .Values.service "type" "loadBalancerClass" "loadBalancerSourceRanges") (dict "type" "ClusterIP") | toYaml | nindent 2 }}
  selector: {{ $selector }}
  ports:
    - {name: redis, port: 6379, targetPort: proxy}
    {{- if and $hasReadService (include "holdfast.maintenanceAddress" .) }}
    # A maintenance notification sends the clients of the read port to this Service too.
    - {name: read, port: 6381, targetPort: read}
    {{- end }}
{{- if $hasReadService }}
---
# For clients whose reads should go to replicas.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-read
  labels: {{ $labels }}
  annotations: {{ .Values.readService.annotations | default dict | toJson }}
spec:
  {{- merge (pick .Values.readService "type" "loadBalancerClass" "loadBalancerSourceRanges") (dict "type" "ClusterIP") | toYaml | nindent 2 }}
  selector: {{ $selector }}
  ports: [{name: read, port: 6381, targetPort: read}]
{{- end }}
---
# For deployment-peers, and for Sentinel and cluster clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-servers
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports: [{name: redis, port: 6379}, {name: metrics, port: 9121}]
{{- with .Values.networkPolicy }}
{{- if .enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  podSelector:
    matchLabels: {{ $selector }}
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "holdfast.selector" (list $) }}
    - from: {{ toJson .clients }}
      ports: [{port: 6379}, {port: 6380}, {port: 6381}]
    - from: {{ toJson .monitoring }}
      ports: [{port: 9121}]
    {{- range .extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
{{- end }}
