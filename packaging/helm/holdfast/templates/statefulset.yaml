{{- $name := include "holdfast.name" . }}
{{- $auth := .Values.auth }}
{{- $hasPrevious := empty $auth.existingSecret | ternary $auth.previousPassword $auth.hasPreviousPassword }}
{{- $secrets := dict "REDISCLI_AUTH" "password" "PEER_PASSWORD" "peer-password" }}
{{- if $hasPrevious }}{{ $_ := set $secrets "PREVIOUS_PASSWORD" "previous-password" }}{{ end }}
{{- $users := keys $auth.users | sortAlpha }}
{{- range $index, $user := $users }}{{ $_ := set $secrets (print "USER_" $index) (print "user-" $user) }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "holdfast.serverLabels" . }}
spec:
  replicas: {{ include "holdfast.pods" . }}
  serviceName: {{ $name }}-servers
  # No server is ready before the others have started.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "holdfast.serverLabels" . }}
  template:
    metadata:
      labels: {{ include "holdfast.serverLabels" . }}
      annotations:
        # A change of these starts a rolling update.
        checksum/config: {{ print (include "holdfast.config" .) $auth.password $auth.previousPassword | sha256sum }}
        {{- range $key, $value := .Values.podAnnotations }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      priorityClassName: {{ quote .Values.priorityClassName }}
      terminationGracePeriodSeconds: 600
      topologySpreadConstraints:
        {{- range $key, $rule := dict "kubernetes.io/hostname" .Values.spread.nodes "topology.kubernetes.io/zone" .Values.spread.zones }}
        - topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $rule }}
          maxSkew: 1
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{ include "holdfast.serverLabels" $ }}
        {{- end }}
      containers:
        - name: server
          {{- include "holdfast.container" . | nindent 10 }}
          command: [holdfast, server, /config/holdfast.conf]
          args: [
            --deployment-host, $(NODE), --availability-zone, $(ZONE), --masterauth, $(PEER_PASSWORD),
            --user, holdfast-peer, "on", ">$(PEER_PASSWORD)", "%W~*", +deployment, +ping, +psync, +replconf, +cluster|syncslots,
            {{- range $index, $user := $users }}
            --user, {{ quote $user }}, "on", ">$(USER_{{ $index }})", {{ range regexSplit "\\s+" (get $auth.users $user | trim) -1 }}{{ replace "$" "$$" . | quote }}, {{ end }}
            {{- end }}
            --user, default, "on", ">$(REDISCLI_AUTH)", {{ if $hasPrevious }}">$(PREVIOUS_PASSWORD)", {{ end }}"~*", "&*", +@all
          ]
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- range $variable, $key := $secrets }}
            - name: {{ $variable }}
              valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" $ }}, key: {{ $key }}}}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: proxy, containerPort: 6380}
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
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
        {{- with .Values.tls.secret }}
        - {name: tls, secret: {secretName: {{ . }}}}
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
  labels: {{ include "holdfast.serverLabels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "holdfast.serverLabels" . }}
