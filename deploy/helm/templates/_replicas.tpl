{{- /* These templates read the running StatefulSet, which `helm template` and `helm rollback` do not. */}}

{{- /*
sluice.replicas is the number of nodes. While the value replicas stays the same, a number from `kubectl scale` stays too, unless it
is below three. Charts before 0.9.0 did not record the value, so an upgrade from them never lowers the number.
*/}}
{{- define "sluice.replicas" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace "sluice" }}
{{- $running := dig "spec" "replicas" 0 $set | int }}
{{- $value := int .Values.replicas }}
{{- $previous := dig "metadata" "annotations" "values/replicas" (min $value $running) $set | int }}
{{- ternary $running $value (and (eq $value $previous) (ge $running 3)) }}
{{- end }}

{{- /*
sluice.checkReplicas fails if lowering replicas would strand a node.
A node leaves only if three voters remain. During an update, Kubernetes stops one more pod, which can then take the last place.
*/}}
{{- define "sluice.checkReplicas" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace "sluice" }}
{{- $replicas := include "sluice.replicas" . | int }}
{{- if and (not .Values.recover.pod) (lt $replicas (dig "spec" "replicas" 0 $set | int)) }}
{{- if eq $replicas 1 }}
{{- fail "replicas: a cluster does not shrink below three nodes; restore a backup into a new cluster of one. If pods are Pending, see docs/operate/containers.md#repairs-on-kubernetes" }}
{{- end }}
{{- if ne (dig "metadata" "annotations" "checksum/pod" "" $set) (include "sluice.nodePod" . | sha256sum) }}
{{- fail "replicas: this upgrade also restarts the pods, so a surplus node could not leave; lower replicas in a separate upgrade" }}
{{- end }}
{{- end }}
{{- end }}
