{{- $name := include "holdfast.name" . }}
{{- $selector := include "holdfast.selector" (list . "server") }}
{{- $account := .Values.serviceAccount | default dict }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.labels" (list . "server") }}
  # The chart's name or alias, by which an upgrade finds these servers even under another name.
  annotations: {holdfast/chart: {{ quote .Chart.Name }}}
spec:
  replicas: {{ include "holdfast.pods" . }}
  serviceName: {{ $name }}-servers
  # No server is ready before the others have started.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels: {{ include "holdfast.labels" (list . "server" .Values.podLabels) }}
      annotations:
        {{- include "holdfast.configAnnotation" . | nindent 8 }}
        {{- include "holdfast.passwordChecksum" . | nindent 8 }}
        {{- range $key, $value := .Values.podAnnotations }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      serviceAccountName: {{ $account.name | default (empty $account.create | ternary "" $name) | quote }}
      automountServiceAccountToken: {{ $account.automountServiceAccountToken | default false }}
      priorityClassName: {{ quote .Values.priorityClassName }}
      terminationGracePeriodSeconds: 600
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }} {{ toJson . }}
        {{- else }}{{ include "holdfast.spread" . | indent 8 }}
        {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: server
          {{- include "holdfast.container" . | nindent 10 }}
          command: [holdfast, server, /config/holdfast.conf]
          args: {{ include "holdfast.arguments" . | indent 12 | trim }}
          env:
            {{- include "holdfast.variables" . | nindent 12 }}
            {{- range .Values.extraEnvVars }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: proxy, containerPort: 6380}
            - {name: read, containerPort: 6381}
            - {name: metrics, containerPort: 9121}
          # It succeeds during loading and long commands.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # The Service first has to stop sending connections to this pod.
          lifecycle:
            preStop: {sleep: {seconds: 2}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: data, mountPath: /data}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /tls}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- range .Values.sidecars }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        {{- include "holdfast.configVolume" . | nindent 8 }}
        {{- with .Values.tls.secret }}
        - {name: tls, secret: {secretName: {{ . }}}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
  {{- else }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote .Values.persistence.size }}}}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.labels" (list . "server") }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $selector }}
