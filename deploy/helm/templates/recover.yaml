{{- with .Values.recover }}
{{- if .pod }}
# Runs `sluice cluster recover` on one node's volume. The StatefulSet has no pods meanwhile.
apiVersion: batch/v1
kind: Job
metadata:
  name: sluice-recover
  namespace: {{ quote $.Release.Namespace }}
  annotations: { helm.sh/hook: post-upgrade, helm.sh/hook-delete-policy: before-hook-creation }
spec:
  backoffLimit: 6 # the command fails while the stopping node still holds the data directory
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      # With the nodes' name, the Services would select this pod.
      labels: {{ merge (dict "app.kubernetes.io/name" "sluice-recover") ($.Values.podLabels | default dict) | toJson }}
      annotations: {{ toJson $.Values.podAnnotations }}
    spec:
      {{- include "sluice.pod" $ | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: sluice
          args: ["cluster", "recover", "--config", "/etc/sluice/node.toml"{{ if .confirm }}, "--yes"{{ end }}]
          {{- include "sluice.container" $ | replace "$(POD_NAME)" .pod | nindent 10 }}
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: data-{{ .pod }} } }
        {{- include "sluice.volumes" $ | nindent 8 }}
{{- end }}
{{- end }}
