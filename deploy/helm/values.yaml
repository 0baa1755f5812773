image:
  repository: sluice # in your registry
  tag: "" # default: the chart's version of Sluice
  pullPolicy: "" # default: that of Kubernetes
  pullSecrets: []

# 1, or 3 to 27. The first three pods form the cluster, and others join it. If you lower the number, the surplus nodes leave it.
# A cluster does not shrink below three. Upgrades keep a number from `kubectl scale` until this value changes.
replicas: 3

# An existing Secret with the entries cluster and key. The chart does not create it, so that no upgrade can replace it.
# While you replace a secret, keep the old one in the entry previous_cluster or previous_key.
secret: sluice

# The address at which clients reach the cluster, such as https://auth.example.com. OAuth discovery and sign-in providers need it.
publicURL: ""
# The addresses of your proxies' pods, not of the whole cluster: Sluice trusts the client address that these peers forward.
# Pods change their addresses, so run an ingress controller on dedicated machines, and list the pod ranges of those machines.
trustedProxies: []

# Additional settings for node.toml. Use env for the tables http, peer, gossip and admin, which the chart writes.
# Unless config or env says otherwise, the chart has the values of `sluice init`, such as restore_shares_after = "1m".
config: ""
# Additional environment variables, such as { name: SLUICE_LOG__LEVEL, value: debug }.
env: []
# The live settings, as in settings.toml. The cluster applies them once whenever this text changes, so a later
# `sluice settings apply` stays in force until then. An empty text applies nothing.
# The first route with an upstream restarts the pods. Sluice's own API is then served only at publicURL and at the Service's names.
settings: ""
# For certificates and tokens.
volumes: []
volumeMounts: []

backup:
  # A PersistentVolumeClaim that all pods can mount (ReadWriteMany). Each node then writes a daily backup there.
  existingClaim: ""

service:
  type: ClusterIP
  port: 8080
  annotations: {}
  externalTrafficPolicy: "" # with NodePort or LoadBalancer, Local keeps the clients' addresses

# Also set trustedProxies.
ingress:
  enabled: false
  className: ""
  annotations: {}
  hosts: [] # such as { host: api.example.com, paths: [{ path: /, pathType: Prefix }] }; paths is optional
  tls: [] # such as { secretName: api-tls, hosts: [api.example.com] }

# For the Prometheus Operator, whose Prometheus must run in monitoringNamespace. The job's name is NAMESPACE/sluice.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s
  scrapeTimeout: ""
  relabelings: []
  metricRelabelings: []
  tlsConfig: {} # if the admin listener has a certificate

# The pods that may call the listeners for Envoy and for Gubernator's clients, as in the "from" of a NetworkPolicy:
#     from: [{ podSelector: { matchLabels: { app: envoy } } }]
# Listing a pod enables the listener, at port 7103 or 7104 of the Service sluice-internal, unless config or env sets another port.
# These listeners trust their callers.
grpc: { from: [] }
gubernator: { from: [] }

# Kubernetes does not let these two change later. Local disks are fine: each write is on a majority of them.
storage:
  size: 10Gi
  className: ""

resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2560Mi } # a restore of a million users takes 2 GiB for some minutes

# Each replica needs its own machine. false lets several nodes share one, for a trial.
onePerMachine: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# If your platform assigns the ids, as OpenShift does, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch # otherwise each start opens all files to the group
  seccompProfile: { type: RuntimeDefault }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

# The only namespace that reaches the admin listener.
monitoringNamespace: monitoring
clusterDomain: cluster.local

# Only for a lost majority: see docs/operate/containers.md. Naming a pod stops all nodes, and previews a recovery from its volume.
recover:
  pod: ""
  confirm: false # true performs the recovery
