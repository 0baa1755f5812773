{{- /* The names are fixed, so that an upgrade finds its volumes. Use one namespace for each cluster. */}}
{{- $listeners := include "sluice.listeners" . | fromJsonArray }}
{{- $tls := get (include "sluice.variables" . | fromJson) "SLUICE_HTTP__TLS_CERT" }}
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: sluice, namespace: {{ quote .Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
automountServiceAccountToken: false # a node asks nothing of the Kubernetes API
---
apiVersion: v1
kind: ConfigMap
metadata: { name: sluice, namespace: {{ quote .Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
data:
  # Name, addresses and secrets of each node come from its environment, below.
  node.toml: |
    {{- include "sluice.config" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata: { name: sluice, namespace: {{ quote .Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
spec:
  selector: { app.kubernetes.io/name: sluice }
  ports:
    - { name: http, port: 8080, targetPort: http, appProtocol: {{ empty $tls | ternary "http" "https" }} }
{{- with $listeners }}
---
# Resolves to all ready nodes, so that Envoy and gRPC clients can spread their calls. These listeners trust their callers, so they are
# not part of the Service sluice, which is often exposed.
apiVersion: v1
kind: Service
metadata: { name: sluice-internal, namespace: {{ quote $.Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
spec:
  clusterIP: None
  selector: { app.kubernetes.io/name: sluice }
  ports:
    {{- range . }}
    - { name: {{ .name }}, port: {{ .port }}, targetPort: {{ .name }} }
    {{- end }}
{{- end }}
---
# Gives each pod a name of its own, ready or not: nodes have to find each other before they are.
apiVersion: v1
kind: Service
metadata: { name: sluice-peers, namespace: {{ quote .Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: sluice }
  ports:
    - { name: peer, port: 7100, targetPort: peer }
    - { name: gossip, port: 7101, targetPort: gossip }
    - { name: gossip-udp, port: 7101, targetPort: gossip-udp, protocol: UDP }
---
# One node at a time: two of three are the majority.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: sluice, namespace: {{ quote .Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app.kubernetes.io/name: sluice } }
---
# Peers talk to peers; clients reach the public port, and only what is named here the admin listener.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: sluice, namespace: {{ quote .Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
spec:
  podSelector: { matchLabels: { app.kubernetes.io/name: sluice } }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 8080, protocol: TCP }]
    - from: [{ podSelector: { matchLabels: { app.kubernetes.io/name: sluice } } }]
      ports: [{ port: 7100, protocol: TCP }, { port: 7101, protocol: TCP }, { port: 7101, protocol: UDP }]
    - from: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ quote .Values.monitoringNamespace }} } } }]
      ports: [{ port: 7102, protocol: TCP }]
    {{- range $listeners }}
    {{- if .from }}
    - from: {{ toJson .from }}
      ports: [{ port: {{ .port }}, protocol: TCP }]
    {{- end }}
    {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: sluice, namespace: {{ quote .Release.Namespace }}, labels: { app.kubernetes.io/name: sluice } }
spec:
  serviceName: sluice-peers
  replicas: {{ .Values.replicas }}
  # All at once: the first one would never be ready without the others.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  # A node is its data: who loses it has to join as a new one.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector: { matchLabels: { app.kubernetes.io/name: sluice } }
  template:
    metadata:
      labels: { app.kubernetes.io/name: sluice }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7102", checksum/config: {{ include "sluice.config" . | sha256sum | quote }} }
    spec:
      serviceAccountName: sluice
      automountServiceAccountToken: false
      enableServiceLinks: false # or SLUICE_PORT and the like, which are no settings, stop a node from starting
      # A stop waits for running answers as long as their route's timeout. This allows ten minutes, and the handing over.
      terminationGracePeriodSeconds: 660
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # otherwise each start opens all files to the group
        seccompProfile: { type: RuntimeDefault }
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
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
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          args: ["node", "--config", "/etc/sluice/node.toml"]
          env:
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
            {{- range $name, $value := include "sluice.defaults" . | fromJson }}
            - { name: {{ $name }}, value: {{ quote $value }} }
            {{- end }}
            {{- range $listeners }}
            {{- if .variable }}
            - { name: {{ .variable }}, value: ":{{ .port }}" }
            {{- end }}
            {{- end }}
            {{- range .Values.env }}
            {{- if or (kindIs "string" .value) (kindIs "invalid" .value) }}
            - {{ toJson . }}
            {{- else }}{{/* Kubernetes takes only text. */}}
            - { name: {{ quote .name }}, value: {{ toJson .value | quote }} }
            {{- end }}
            {{- end }}
          ports:
            - { name: http, containerPort: 8080 }
            - { name: peer, containerPort: 7100 }
            - { name: gossip, containerPort: 7101 }
            - { name: gossip-udp, containerPort: 7101, protocol: UDP }
            - { name: admin, containerPort: 7102 }
            {{- range $listeners }}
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
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/sluice }
            - { name: config, mountPath: /etc/sluice, readOnly: true }
            {{- range .Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: config
          configMap: { name: sluice }
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ quote .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
