{{- $name := include "holdfast.name" . }}
{{- $labels := include "holdfast.serverLabels" . }}
# For clients. Every pod's proxy port leads to the right primary.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{ $labels }}
  ports: [{name: redis, port: 6379, targetPort: proxy}]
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
  selector: {{ $labels }}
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
    matchLabels: {{ $labels }}
  ingress:
    - from:
        - podSelector:
            matchLabels: { {{- include "holdfast.labels" $ -}} }
    - from: {{ toJson .clients }}
      ports: [{port: 6379}, {port: 6380}]
    - from: {{ toJson .monitoring }}
      ports: [{port: 9121}]
{{- end }}
{{- end }}
