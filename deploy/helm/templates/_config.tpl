{{- define "sluice.config" -}}
{{- $peers := printf "sluice-peers.%s.svc.%s" .Release.Namespace .Values.clusterDomain -}}
cluster = "sluice"
data_dir = "/var/lib/sluice"
public_url = {{ toJson .Values.publicURL }}
trusted_proxies = {{ toJson .Values.trustedProxies }}

# By name, since addresses of pods change; looked up anew at each try. The first three pods form the cluster; any other one, and one that
# lost its volume, joins it by the name of all pods.
initial_members = [
  {{- range until (min (include "sluice.replicas" .) 3 | int) }}
  "sluice-{{ . }}.{{ $peers }}:7100",
  {{- end }}
]
join = ["{{ $peers }}:7100"]

{{ .Values.config }}

[http]
listen = ":8080"
# Endpoints and load balancers take a moment to hear that a pod is to be left alone.
drain_delay = "5s"

[peer]
listen = ":7100"

[gossip]
listen = ":7101"

[admin]
# Off the pod's loopback for Prometheus' sake; the admin API itself answers callers in the pod only. For tokens
# from elsewhere it needs a certificate as well (docs/operate/secure.md#the-operators-listener).
listen = ":7102"
{{- end }}
