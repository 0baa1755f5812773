{{- /* sluice.variables is the values' env as a JSON object. A variable with valueFrom has the value "unknown". */}}
{{- define "sluice.variables" -}}
{{- $variables := dict }}
{{- range .Values.env }}
{{- $_ := set $variables .name (ternary "unknown" .value (hasKey . "valueFrom")) }}
{{- end }}
{{- toJson $variables }}
{{- end }}

{{- /* sluice.scheme is http or https, as the public listener speaks. */}}
{{- define "sluice.scheme" -}}
{{- $env := include "sluice.variables" . | fromJson }}
{{- $domains := $env.SLUICE_HTTP__ACME__DOMAINS | default (fromToml .Values.config | dig "http" "acme" "domains" list) }}
{{- if or $env.SLUICE_HTTP__TLS_CERT (ne (toString $domains) "[]") }}https{{ else }}http{{ end }}
{{- end }}

{{- /*
sluice.probe is the port and scheme of the probes. The admin listener answers them whatever the table http says. The kubelet has
no client certificate, so the public listener answers if the admin listener demands one, listens elsewhere or is off.
If that listener speaks the PROXY protocol, trustedProxies must not include the kubelet, which sends no PROXY header.
*/}}
{{- define "sluice.probe" -}}
{{- $env := include "sluice.variables" . | fromJson }}
{{- if or $env.SLUICE_ADMIN__CLIENT_CA (hasKey $env "SLUICE_ADMIN__LISTEN") -}}
port: http, scheme: {{ include "sluice.scheme" . | upper }}
{{- else -}}
port: admin, scheme: {{ empty $env.SLUICE_ADMIN__TLS_CERT | ternary "HTTP" "HTTPS" }}
{{- end }}
{{- end }}

{{- /* sluice.listeners is a JSON list of the optional listeners that are on: name, port, from, and whether the chart turns it on. */}}
{{- define "sluice.listeners" -}}
{{- $env := include "sluice.variables" . | fromJson }}
{{- $config := fromToml .Values.config }}
{{- $listeners := list }}
{{- range $name, $usual := dict "grpc" 7103 "gubernator" 7104 }}
{{- $variable := printf "SLUICE_%s__LISTEN" (upper $name) }}
{{- $listen := get $env $variable | default (dig $name "listen" "" $config) }}
{{- $from := dig $name "from" list $.Values.AsMap }}
{{- if or $listen $from }}
{{- $port := regexFind "[0-9]+$" (toString $listen) | default $usual | toString }}
{{- $listeners = append $listeners (dict "name" $name "port" $port "from" $from "variable" (empty $listen | ternary $variable "")) }}
{{- end }}
{{- end }}
{{- toJson $listeners }}
{{- end }}
