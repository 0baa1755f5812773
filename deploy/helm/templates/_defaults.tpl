{{- /*
sluice.defaults is a JSON object of variables: the values of `sluice init` that neither config nor env sets.
*/}}
{{- define "sluice.defaults" -}}
{{- $env := include "sluice.variables" . | fromJson }}
{{- $config := fromToml .Values.config }}
{{- $safe := dict "leave_on_stop" "true" "restore_shares_after" "1m" }}

{{- /* Like init, leave all other hosts to the upstream, if there is one. */}}
{{- $service := printf "sluice.%s" .Release.Namespace }}
{{- $public := (urlParse .Values.publicURL).hostname | lower }}
{{- $hosts := list $public "localhost" "127.0.0.1" "sluice" $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) }}
{{- range concat ($config.routes | default list) ((fromToml .Values.settings).routes | default list) }}
{{- if or .upstream .upstreams }}
{{- $_ := set $safe "api_hosts" (compact $hosts | uniq | toJson) }}
{{- end }}
{{- end }}

{{- $variables := dict }}
{{- range $setting, $value := $safe }}
{{- $variable := print "SLUICE_" (upper $setting) }}
{{- if not (or (hasKey $env $variable) (hasKey $config $setting)) }}
{{- $_ := set $variables $variable $value }}
{{- end }}
{{- end }}
{{- toJson $variables }}
{{- end }}
