{{- with .Values.ingress }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: sluice
  namespace: {{ quote $.Release.Namespace }}
  labels: { app.kubernetes.io/name: sluice }
  annotations: {{ toJson .annotations }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls: {{ toJson .tls }}
  rules:
    {{- range .hosts }}
    - host: {{ quote .host }}
      http:
        paths:
          {{- range .paths | default (list (dict "path" "/")) }}
          - path: {{ quote .path }}
            pathType: {{ .pathType | default "Prefix" }}
            backend: { service: { name: sluice, port: { name: http } } }
          {{- end }}
    {{- else }}
    {{- fail "ingress.hosts is empty: name a host, as in [{ host: api.example.com }]" }}
    {{- end }}
{{- end }}
{{- end }}
