{{- /* sluice.checkValues fails if the values would stop a node from starting, or if one of them would silently hide another. */}}
{{- define "sluice.checkValues" -}}
{{- if not (hasKey .Values "recover") }}
{{- fail "the values lack this chart's defaults: use --reset-then-reuse-values in place of --reuse-values" }}
{{- end }}
{{- if eq (int .Values.replicas) 2 }}
{{- fail "replicas: two nodes survive no failure; choose 1, or at least 3" }}
{{- end }}

{{- /* $given maps each setting, by the name of its variable, to the place that gives it. */}}
{{- $given := dict }}
{{- range include "sluice.env" . | fromYamlArray }}
{{- $_ := set $given .name "the chart" }}
{{- end }}
{{- range $value, $variable := dict "publicURL" "SLUICE_PUBLIC_URL" "trustedProxies" "SLUICE_TRUSTED_PROXIES" }}
{{- if get $.Values $value }}
{{- $_ := set $given $variable (print "the value " $value) }}
{{- end }}
{{- end }}
{{- range .Values.env }}
{{- include "sluice.give" (dict "given" $given "variable" .name "name" .name "place" "the value env") }}
{{- end }}
{{- range $value := list "config" "settings" }}
{{- $table := get $.Values $value | fromToml }}
{{- with $table.Error }}
{{- fail (print $value ": " .) }}
{{- end }}
{{- include "sluice.giveTable" (dict "given" $given "table" $table "prefix" "" "place" (print "the value " $value)) }}
{{- end }}

{{- /* TOML lets node.toml have each key and each table once. The variables in env may override these. */}}
{{- $top := regexSplit `(?m)^\s*\[` .Values.config 2 | first }}
{{- $cures := dict "public_url" "the value publicURL" "trusted_proxies" "the value trustedProxies" }}
{{- $written := include "sluice.config" (dict "Release" .Release "Values" (set (deepCopy .Values.AsMap) "config" "")) | fromToml }}
{{- range $key, $_ := $written }}
{{- /* This looks at the text, because a header such as [[admin.tokens]] does not open the table admin itself. */}}
{{- if or (regexMatch (printf `(?m)^\s*%s\s*[.=]` $key) $top) (regexMatch (printf `(?m)^\s*\[\s*%s\s*\]` $key) $.Values.config) }}
{{- fail (printf "config: the chart writes %s already; use %s" $key (get $cures $key | default "the value env")) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* sluice.giveTable calls sluice.give for each setting in a table of TOML. */}}
{{- define "sluice.giveTable" -}}
{{- range $key, $value := .table }}
{{- $name := print $.prefix $key }}
{{- if kindIs "map" $value }}
{{- include "sluice.giveTable" (dict "given" $.given "table" $value "prefix" (print $name ".") "place" $.place) }}
{{- /* Live settings cannot choose a file. An entry that names one must stand in node.toml too. */}}
{{- else if not (and (eq $.place "the value settings") (regexMatch `"(upstream_headers|[a-z_]+_file)":` (toJson $value))) }}
{{- include "sluice.give" (dict "given" $.given "variable" (print "SLUICE_" (replace "." "__" $name | upper)) "name" $name "place" $.place) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "sluice.give" -}}
{{- with get .given .variable }}
{{- fail (printf "%s is given twice, by %s and by %s: remove it from %s" $.name . $.place $.place) }}
{{- end }}
{{- $_ := set .given .variable .place }}
{{- end }}
