{{/*
Refuses settings with which a node would not start. A schema can't compare sizes or durations, or one value with another.
The rules are those of crates/config/src/check.rs, and tests/helm/values.py compares them with the real program.
*/}}

{{/* A number, a size in bytes or a duration in nanoseconds. Pass the result through float64. */}}
{{- define "quorate.amount" -}}
{{- $units := dict "" 1 "B" 1 "KiB" 0x1p10 "MiB" 0x1p20 "GiB" 0x1p30 "TiB" 0x1p40 "ns" 1 "us" 1e3 "ms" 1e6 "s" 1e9 "m" 6e10 "h" 36e11 "d" 864e11 }}
{{- $sum := 0 }}
{{- range regexFindAll `\d+ *[A-Za-z]*` (toJson .) -1 }}
{{- $sum = mulf (regexFind `\d+` .) (get $units (regexFind `[A-Za-z]+` .)) | addf $sum }}
{{- end }}
{{- $sum }}
{{- end }}

{{/* Checks the keys of one table, and returns it as JSON with the types that a node expects. Takes its path, its part of settings.yaml and the table. */}}
{{- define "quorate.checkedTable" -}}
{{- $path := index . 0 }}
{{- $known := index . 1 }}
{{- $checked := dict }}
{{- range $key, $value := index . 2 }}
  {{- /* Helm reads YAML 1.1, in which the key n and the value off both mean false. */}}
  {{- $key = eq $key "false" | ternary "n" $key }}
  {{- $setting := get $known $key | required (printf "%s.%s is unknown; the settings there are: %s" $path $key (keys $known | sortAlpha | join ", ")) | default dict }}
  {{- $text := kindIs "string" $value | ternary (toString $value | trim) (toJson $value) }}
  {{- if and (eq (toJson $value) "false") (kindIs "string" $setting.default) }}
    {{- $text = "off" }}
  {{- else if eq $key "copies" }}
    {{- $text = regexReplaceAll `[{}" ]` $text "" | replace ":" "=" }}
  {{- end }}
  {{- if not (regexMatch (printf "^(%s)$" $setting.pattern) $text) }}
    {{- fail (printf "%s.%s is %q, and must be %s" $path $key $text $setting.expected) }}
  {{- end }}
  {{- with $setting.range }}
    {{- $amount := include "quorate.amount" $text | float64 }}
    {{- if or (lt $amount (include "quorate.amount" (first .) | float64)) (gt $amount (include "quorate.amount" (last .) | float64)) }}
      {{- fail (printf "%s.%s is %s, and must be from %s to %s" $path $key $text (toJson (first .)) (toJson (last .))) }}
    {{- end }}
  {{- end }}
  {{- /* A node takes every value as a string too. */}}
  {{- $hasItsType := and (ne $key "copies") (eq (kindOf $value | replace "int64" "float64") (kindOf $setting.default)) }}
  {{- $_ := set $checked $key (ternary $value $text $hasItsType) }}
{{- end }}
{{- toJson $checked }}
{{- end }}

{{/* Checks the keys of a keyspace against each other. Takes its path and its checked table. */}}
{{- define "quorate.checkKeyspace" -}}
{{- $path := first . }}
{{- $it := dict "n" "3" "copies" "" "read" "" "write" "" "conflict" "" "serial" "" "sloppy" "" "purge_by_majority" "" "evict" "" }}
{{- range $key, $value := last . }}{{ $_ := set $it $key (toString $value | trim | lower) }}{{ end }}
{{- $n := $it.copies | trimPrefix "default=" | default $it.n | atoi }}
{{- $counts := dict "two" 2 "three" 3 }}
{{- $needed := max (get $counts $it.read | default (atoi $it.read)) (get $counts $it.write | default (atoi $it.write)) }}
{{- $yes := list "true" "yes" "on" "1" }}
{{- $isSerial := has $it.serial $yes }}
{{- $hasSiblings := eq $it.conflict "siblings" }}
{{- $cacheBytes := include "quorate.amount" (get (last .) "cache_bytes_max") | float64 }}
{{- range list
  (list (not (regexMatch "^(default=[1-7])?$" (get (last .) "copies"))) "copies can only be like {default: 3}, because all pods are in the data centre `default`")
  (list (not (has (get (last .) "home") (list "" "none" "default"))) "home can only be `none` or `default`")
  (list (and (hasKey (last .) "n") (ne $n (atoi $it.n))) "n differs from copies; remove one of them")
  (list (gt $n 3) "three pods found the cluster, so n can be at most 3 here; for more copies, use `kvctl keyspace`")
  (list (gt $needed $n) "read or write needs more replicas than n")
  (list (and $hasSiblings (has "linearizable" (list $it.read $it.write))) "siblings can't be LINEARIZABLE")
  (list (and $cacheBytes (regexMatch "[1-9]" (print (get (last .) "bytes_max") (get (last .) "keys_max")))) "a cache can't have bytes_max or keys_max")
  (list (and $isSerial $cacheBytes) "a serial keyspace can't be a cache")
  (list (and $isSerial (regexMatch "[1-9]" (print (get (last .) "default_ttl")))) "a serial keyspace can't have a default_ttl")
  (list (and (has $it.evict (list "all" "expiring")) (not (and $isSerial (regexMatch "[1-9]" (print (get (last .) "bytes_max") (get (last .) "keys_max")))))) "evict needs a serial keyspace with bytes_max or keys_max")
  (list (and (or $isSerial $cacheBytes) (or $hasSiblings (has $it.sloppy $yes))) "a cache or a serial keyspace can't be sloppy or have siblings")
  (list (and (has $it.purge_by_majority $yes) (or $hasSiblings (has $it.sloppy $yes))) "a keyspace that is sloppy or has siblings can't purge by a majority")
  (list (and $cacheBytes (lt $cacheBytes 65536.0)) "a cache has at least 64KiB") }}
  {{- if first . }}{{ fail (printf "%s: %s" $path (last .)) }}{{ end }}
{{- end }}
{{- end }}

{{/* Checks sizes and durations against each other. Takes all settings by their paths, with the defaults. */}}
{{- define "quorate.checkAmounts" -}}
{{- $all := . }}
{{- $value := include "quorate.amount" (get . "limits.value_bytes_max") | float64 | default 0x1p20 }}
{{- /* A record has a value, a key of up to 32 KiB, and 256 bytes more. */}}
{{- range list
  (list "wal.segment_bytes" (addf $value 33024 | mulf 2) "hold two records with values of limits.value_bytes_max")
  (list "hints.hint_segment_bytes" (minf $value 0x1p20 | addf 33024 | mulf 2) "hold two hints with values of 1MiB or limits.value_bytes_max")
  (list "resp.output_bytes_max" $value "be at least limits.value_bytes_max")
  (list "wal.wal_bytes_max" (include "quorate.amount" (get . "wal.segment_bytes") | mulf 2) "be at least twice wal.segment_bytes")
  (list "liveness.silent_after" (include "quorate.amount" (get . "liveness.ping_every") | mulf 2) "be at least twice liveness.ping_every")
  (list "http.bodies_bytes_max" (include "quorate.amount" (get . "http.body_bytes_max")) "be at least http.body_bytes_max")
  (list "clock.clock_skew_max" (include "quorate.amount" (get . "clock.clock_skew_warn")) "be at least clock.clock_skew_warn") }}
  {{- if lt (include "quorate.amount" (get $all (first .)) | float64) (index . 1 | float64) }}
    {{- fail (printf "config.%s is %s, and must %s" (first .) (get $all (first .)) (last .)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Checks the settings that name something. Takes the values, and all settings by their paths. */}}
{{- define "quorate.checkNames" -}}
{{- $values := first . }}
{{- $all := last . }}
{{- $keyspace := $values.keyspaces | default (dict "default" dict) | keys | join "|" | replace "." `\.` }}
{{- $level := "(?i:off|error|warn|info|debug|trace)" }}
{{- $filter := printf `(%s|([\w:]+|[\w:]*\[[\w{}=.-]+\])=(%s|[0-5]))` $level $level }}
{{- $rules := list
  (list "resp.keyspace" $keyspace "one of `keyspaces`")
  (list "http.keyspace" $keyspace "one of `keyspaces`")
  (list "tls.mode" "(?i)required" "`required`, because other machines reach the nodes")
  (list "server.listen_host" `|::|\[::\]|0\.0\.0\.0` "`::` or `0.0.0.0`")
  (list "log.filter" (printf "%s(, *%s){0,15}" $filter $filter) "a level, or filters such as `info,quorate_node=debug`") }}
{{- /* The chart can't know the files in a Secret of the user's, or those that an annotation makes a webhook add. */}}
{{- if not (or $values.tls.existingSecret $values.podAnnotations) }}
{{- $rules = concat $rules (list
  (list "tls.ca" `(/etc/quorate/)?ca\.crt` "ca.crt, or a file of tls.existingSecret")
  (list "tls.cert" `(/etc/quorate/)?tls\.crt` "tls.crt, or a file of tls.existingSecret")
  (list "tls.key" `(/etc/quorate/)?tls\.key` "tls.key, or a file of tls.existingSecret")
  (list "tls.client_ca" `|(/etc/quorate/)?ca\.crt` "ca.crt, or a file of tls.existingSecret")
  (list "resp.password_file" `|(/etc/quorate/)?admin\.secret` "a file of tls.existingSecret; or add a user called `default`")) }}
{{- end }}
{{- if ($values.sentinel).enabled }}
{{- if include "quorate.hasOldImage" (dict "Values" $values) }}{{ fail "sentinel.enabled needs an image of release 0.5 or later" }}{{ end }}
{{- if regexMatch "(?i)^(true|yes|on|1)$" (get $all "resp.cluster" | toString) }}{{ fail "sentinel.enabled excludes config.resp.cluster" }}{{ end }}
{{- end }}
{{- if not $values.podAnnotations }}
{{- $rules = append $rules (list "audit.file" `|/dev/(stdout|stderr|null)|/var/lib/quorate/[^/]+` "a file in /var/lib/quorate, where a pod can write") }}
{{- end }}
{{- range $rules }}
  {{- if not (regexMatch (printf "^(%s)$" (index . 1)) (get $all (first .) | trim)) }}
    {{- fail (printf "config.%s is %q, and must be %s" (first .) (get $all (first .)) (last .)) }}
  {{- end }}
{{- end }}
{{- end }}
