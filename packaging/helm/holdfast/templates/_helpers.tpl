{{/* Names and labels. `helm upgrade --reuse-values` omits newer values, so all templates accept their absence. */}}

{{/* Under an alias, the chart's name is that alias. */}}
{{- define "holdfast.app" -}}
{{ .Values.nameOverride | default .Chart.Name | lower }}
{{- end }}

{{- define "holdfast.name" -}}
{{- $app := include "holdfast.app" . }}
{{- $name := contains $app .Release.Name | ternary .Release.Name (print .Release.Name "-" $app) }}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The clients' Service. */}}
{{- define "holdfast.service" -}}
{{ include "holdfast.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The name that resolves to all servers. */}}
{{- define "holdfast.peers" -}}
{{ include "holdfast.name" . }}-servers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Clients outside the cluster cannot resolve the Service's name, and a certificate may lack it. */}}
{{- define "holdfast.maintenanceAddress" -}}
{{- $types := list "ClusterIP" .Values.service.type (.Values.readService).type | compact | uniq }}
{{- if .Values.service.maintenanceAddress }}
{{- .Values.service.maintenanceAddress }}
{{- else if and (eq (len $types) 1) (not .Values.tls.secret) }}
{{- include "holdfast.service" . }}:6379
{{- end }}
{{- end }}

{{/* The size of the backup pod's volume, or nothing if that pod has none. */}}
{{- define "holdfast.spoolSize" -}}
{{- if .Values.persistence.enabled }}{{ dig "spoolSize" "8Gi" .Values.backup }}{{ end }}
{{- end }}

{{- define "holdfast.pods" -}}
{{ max 3 (mul .Values.shards (add1 .Values.replicas)) }}
{{- end }}

{{/* Takes the root, and a component unless it is to select all pods of the release. */}}
{{- define "holdfast.selector" -}}
{{- $root := first . }}
{{- $labels := dict "app.kubernetes.io/name" (include "holdfast.app" $root) "app.kubernetes.io/instance" $root.Release.Name }}
{{- range rest . }}{{ $_ := set $labels "app.kubernetes.io/component" . }}{{ end }}
{{- toJson $labels }}
{{- end }}

{{/* Takes the root, a component, and optionally further labels. */}}
{{- define "holdfast.labels" -}}
{{- $labels := include "holdfast.selector" (slice . 0 2) | fromJson }}
{{- range append (slice . 2) (first .).Values.commonLabels }}{{ $_ := merge $labels (. | default dict) }}{{ end }}
{{- toJson $labels }}
{{- end }}

{{/* Converts a quantity such as 1.5Gi. */}}
{{- define "holdfast.bytes" -}}
{{- $text := kindIs "string" . | ternary . (int64 . | toString) }}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- mulf (regexFind "^[0-9.]+" $text) (get $units (regexFind "[A-Za-z]*$" $text)) | floor | int64 }}
{{- end }}
