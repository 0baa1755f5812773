{{- /*
sluice.defaults is a JSON object of variables: the values of `sluice init` that neither config nor env sets. They are not in
node.toml, because TOML would not let config open the table auth again.
*/}}
{{- define "sluice.defaults" -}}
{{- $env := include "sluice.variables" . | fromJson }}
{{- $config := fromToml .Values.config }}
{{- $safe := dict "auth.registration" "closed" "auth.max_session_age" "720h" "leave_on_stop" "true" "restrict_local_operators" "true" "restore_shares_after" "1m" }}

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
{{- $variable := print "SLUICE_" (replace "." "__" $setting | upper) }}
{{- $path := splitList "." $setting }}
{{- $table := $config }}
{{- range initial $path }}
{{- $table = get $table . | default dict }}
{{- end }}
{{- if not (or (hasKey $env $variable) (hasKey $table (last $path))) }}
{{- $_ := set $variables $variable $value }}
{{- end }}
{{- end }}
{{- toJson $variables }}
{{- end }}
