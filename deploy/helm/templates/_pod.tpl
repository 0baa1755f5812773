{{- /* sluice.nodePod is the template of the StatefulSet's pods. */}}
{{- define "sluice.nodePod" -}}
{{- $annotations := dict "prometheus.io/scrape" "true" "prometheus.io/port" "7102" -}}
{{- $checksum := dict "checksum/config" (include "sluice.config" . | sha256sum) -}}
metadata:
  labels: {{ merge (dict "app.kubernetes.io/name" "sluice") (.Values.podLabels | default dict) | toJson }}
  annotations: {{ merge $checksum (.Values.podAnnotations | default dict) $annotations | toJson }}
spec:
  {{- include "sluice.pod" . | nindent 2 }}
  # A stop waits for running answers as long as their route's timeout. This allows ten minutes, and the handing over.
  terminationGracePeriodSeconds: 660
  {{- if .Values.onePerMachine }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector: { matchLabels: { app.kubernetes.io/name: sluice } }
  {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: { matchLabels: { app.kubernetes.io/name: sluice } }
  containers:
    - name: sluice
      args: ["node", "--config", "/etc/sluice/node.toml"]
      {{- include "sluice.container" . | nindent 6 }}
      ports:
        - { name: http, containerPort: 8080 }
        - { name: peer, containerPort: 7100 }
        - { name: gossip, containerPort: 7101 }
        - { name: gossip-udp, containerPort: 7101, protocol: UDP }
        - { name: admin, containerPort: 7102 }
        {{- range include "sluice.listeners" . | fromJsonArray }}
        - { name: {{ .name }}, containerPort: {{ .port }} }
        {{- end }}
      # A node that waits for the others, or is catching up, is alive and not ready.
      startupProbe:
        httpGet: { path: /livez, {{ include "sluice.probe" . }} }
        periodSeconds: 2
        failureThreshold: 60
      livenessProbe:
        httpGet: { path: /livez, {{ include "sluice.probe" . }} }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        # Plain /readyz fails on all pods during an election, and the Service would have no endpoint.
        httpGet: { path: "/readyz?noleader", {{ include "sluice.probe" . }} }
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 1
  volumes:
    {{- include "sluice.volumes" . | nindent 4 }}
{{- end }}

{{- /* sluice.pod, sluice.container and sluice.volumes are the parts that the nodes share with the Job of a recovery. */}}
{{- define "sluice.pod" -}}
serviceAccountName: sluice
automountServiceAccountToken: false
enableServiceLinks: false # or SLUICE_PORT and the like, which are no settings, stop a node from starting
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "sluice.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
env:
  {{- include "sluice.env" . | nindent 2 }}
  {{- range $entry := list "previous_cluster" "previous_key" }}
  {{- $variable := print "SLUICE_SECRETS__" (upper $entry) }}
  {{- if not (hasKey (include "sluice.variables" $ | fromJson) $variable) }}
  - name: {{ $variable }}
    valueFrom: { secretKeyRef: { name: {{ quote $.Values.secret }}, key: {{ $entry }}, optional: true } }
  {{- end }}
  {{- end }}
  {{- range $name, $value := include "sluice.defaults" . | fromJson }}
  - { name: {{ $name }}, value: {{ quote $value }} }
  {{- end }}
  {{- range .Values.env }}
  {{- if or (kindIs "string" .value) (kindIs "invalid" .value) }}
  - {{ toJson . }}
  {{- else }}{{/* Kubernetes takes only text. */}}
  - { name: {{ quote .name }}, value: {{ toJson .value | quote }} }
  {{- end }}
  {{- end }}
resources: {{ toJson .Values.resources }}
securityContext: {{ toJson .Values.securityContext }}
volumeMounts:
  - { name: data, mountPath: /var/lib/sluice }
  - { name: config, mountPath: /etc/sluice, readOnly: true }
  {{- if .Values.backup.existingClaim }}
  - { name: backups, mountPath: /var/backups/sluice }
  {{- end }}
  {{- range .Values.volumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "sluice.volumes" -}}
- { name: config, configMap: { name: sluice } }
{{- with .Values.backup.existingClaim }}
- { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
{{- end }}
{{- range .Values.volumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- /* sluice.env is the variables that the chart sets, and that the values config and env must leave alone. */}}
{{- define "sluice.env" -}}
- name: POD_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: POD_NAMESPACE
  valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
- name: POD_IP
  valueFrom: { fieldRef: { fieldPath: status.podIP } }
- { name: SLUICE_NAME, value: $(POD_NAME) }
- { name: SLUICE_PEER__ADVERTISE, value: "$(POD_NAME).sluice-peers.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}:7100" }
- { name: SLUICE_GOSSIP__ADVERTISE, value: $(POD_IP) } # of IPv4 or IPv6; the port is that of gossip.listen
- name: SLUICE_SECRETS__CLUSTER
  valueFrom: { secretKeyRef: { name: {{ quote .Values.secret }}, key: cluster } }
- name: SLUICE_SECRETS__KEY
  valueFrom: { secretKeyRef: { name: {{ quote .Values.secret }}, key: key } }
{{- if .Values.settings }}
- { name: SLUICE_SETTINGS_FILE, value: /etc/sluice/settings.toml }
{{- end }}
{{- if .Values.backup.existingClaim }}
- { name: SLUICE_BACKUP__DIR, value: /var/backups/sluice }
{{- end }}
{{- range include "sluice.listeners" . | fromJsonArray }}
{{- if .variable }}
- { name: {{ .variable }}, value: ":{{ .port }}" }
{{- end }}
{{- end }}
{{- end }}
