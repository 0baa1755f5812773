# Turns the chart's StatefulSet or Job into the arguments of `podman run` for one pod, as the kubelet would run it.
# Needs the pod's $name and $address, the directory of its $volumes, and the data of the $secret.

.metadata.namespace as $namespace
| "\(.spec.serviceName).\($namespace).svc.cluster.local" as $service
| {"metadata.name": $name, "metadata.namespace": $namespace, "status.podIP": $address} as $fields
| .spec.template.spec as $pod
| ($pod.volumes | map({key: .name, value: (.persistentVolumeClaim.claimName // .name)}) | from_entries) as $directories
| $pod.containers[0]

# A variable can refer to earlier ones, as in $(POD_NAME).
| def value($earlier):
    if .valueFrom.fieldRef then $fields[.valueFrom.fieldRef.fieldPath]
    elif .valueFrom.secretKeyRef then $secret[0][.valueFrom.secretKeyRef.key]
    else .value | gsub("\\$\\((?<name>\\w+)\\)"; $earlier[.name])
    end;
  (reduce .env[] as $variable ({}; . as $earlier | .[$variable.name] = ($variable | value($earlier)))) as $variables

| [
  "--name=\($name)", "--hostname=\($name)", "--ip=\($address)",
  "--network-alias=\($name).\($service)", "--network-alias=\($service)",
  "--stop-timeout=\($pod.terminationGracePeriodSeconds // 30)",
  ($pod.securityContext | "--user=\(.runAsUser):\(.runAsGroup)", "--group-add=\(.fsGroup)"),
  (.securityContext
    | "--read-only=\(.readOnlyRootFilesystem)", "--read-only-tmpfs=false", "--cap-drop=\(.capabilities.drop[])",
      (select(.allowPrivilegeEscalation == false) | "--security-opt=no-new-privileges")),
  (.volumeMounts[] | ($directories[.name] // "\(.name)-\($name)") as $directory
    | "--volume=\($volumes)/\($directory):\(.mountPath):\(if .readOnly then "ro" else "rw" end)"),
  ($variables | to_entries[] | select(.value) | "--env=\(.key)=\(.value)"),
  .image, .args[]
]
