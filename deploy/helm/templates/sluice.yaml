{{- /* The names are fixed, so that an upgrade finds its volumes. Use one namespace for each cluster. */}}
{{- include "sluice.checkValues" . }}
{{- $pod := include "sluice.nodePod" . }}
{{- include "sluice.checkReplicas" . }}
{{- $listeners := include "sluice.listeners" . | fromJsonArray }}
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
  # The nodes notice a change of this file, so it is not part of the checksum that restarts them.
  settings.toml: {{ toJson .Values.settings }}
---
apiVersion: v1
kind: Service
metadata:
  name: sluice
  namespace: {{ quote .Release.Namespace }}
  labels: { app.kubernetes.io/name: sluice }
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector: { app.kubernetes.io/name: sluice }
  ports:
    - { name: http, port: {{ .Values.service.port }}, targetPort: http, appProtocol: {{ include "sluice.scheme" . }} }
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
metadata:
  name: sluice-peers
  namespace: {{ quote .Release.Namespace }}
  labels: { app.kubernetes.io/name: sluice, app.kubernetes.io/component: peers }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: sluice }
  ports:
    - { name: peer, port: 7100, targetPort: peer }
    - { name: gossip, port: 7101, targetPort: gossip }
    - { name: gossip-udp, port: 7101, targetPort: gossip-udp, protocol: UDP }
    - { name: admin, port: 7102, targetPort: admin } # for the ServiceMonitor, which must see unready nodes too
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
metadata:
  name: sluice
  namespace: {{ quote .Release.Namespace }}
  labels: { app.kubernetes.io/name: sluice }
  annotations: { checksum/pod: {{ sha256sum $pod | quote }}, values/replicas: {{ quote .Values.replicas }} }
spec:
  serviceName: sluice-peers
  replicas: {{ empty .Values.recover.pod | ternary (include "sluice.replicas" .) 0 }}
  # All at once: the first one would never be ready without the others.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  # A node is its data: who loses it has to join as a new one.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector: { matchLabels: { app.kubernetes.io/name: sluice } }
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ quote .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
