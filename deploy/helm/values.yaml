image:
  repository: sluice # in your registry
  tag: "" # default: the chart's version of Sluice
  pullSecrets: []

# The first three pods form the cluster, and others join it. If you lower the number, the surplus nodes leave it.
replicas: 3

# An existing Secret. The chart makes none, so that no upgrade can replace it:
#     kubectl -n sluice create secret generic sluice --from-literal=cluster="$(sluice secret new)" --from-literal=key="$(sluice secret new)"
secret: sluice

# The address at which clients reach the cluster, such as https://auth.example.com. OAuth discovery and sign-in providers need it.
publicURL: ""
# The pods of the proxies in front, not the whole cluster: whoever is named here may say who a client is.
trustedProxies: []

# More of node.toml. Use env for the tables http, peer, gossip and admin, which the chart writes.
# Unless config or env says otherwise, the chart has the values of `sluice init`, such as auth.registration = "closed"
# and restore_shares_after = "1m".
config: ""
# More variables, such as { name: SLUICE_LOG__LEVEL, value: debug }.
env: []
# For certificates, tokens and backups.
volumes: []
volumeMounts: []

# The pods that may call the listeners for Envoy and for Gubernator's clients, as in the "from" of a NetworkPolicy:
#     from: [{ podSelector: { matchLabels: { app: envoy } } }]
# Naming any turns the listener on, at port 7103 or 7104 of the Service sluice-internal, unless config or env names another port.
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

# false lets several nodes share a machine, for a trial.
onePerMachine: true
nodeSelector: {}
tolerations: []

# The only namespace that reaches the admin listener.
monitoringNamespace: monitoring
clusterDomain: cluster.local
