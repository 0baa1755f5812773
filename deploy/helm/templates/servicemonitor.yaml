{{- with .Values.serviceMonitor }}
{{- if .enabled }}
{{- $tls := get (include "sluice.variables" $ | fromJson) "SLUICE_ADMIN__TLS_CERT" }}
{{- /* The alerts take one job for one cluster, and the Service has the same name in every namespace. */}}
{{- $job := dict "action" "replace" "targetLabel" "job" "replacement" (print $.Release.Namespace "/sluice") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: sluice
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ merge (dict "app.kubernetes.io/name" "sluice") (.labels | default dict) | toJson }}
spec:
  selector: { matchLabels: { app.kubernetes.io/name: sluice, app.kubernetes.io/component: peers } }
  endpoints:
    - port: admin
      scheme: {{ empty $tls | ternary "http" "https" }}
      relabelings: {{ prepend (.relabelings | default list) $job | toJson }}
      {{- range $name, $value := pick . "interval" "scrapeTimeout" "metricRelabelings" "tlsConfig" }}
      {{- if $value }}
      {{ $name }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
{{- end }}
{{- end }}
