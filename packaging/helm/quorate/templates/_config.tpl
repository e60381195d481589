{{/* A dict as the lines of a TOML table. toToml would write whole numbers from a values file as 3.0. */}}
{{- define "quorate.table" -}}
{{- range $key, $value := . }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/* The part of cluster.toml that all nodes share. It does not depend on `replicas`, so scaling restarts no pod. */}}
{{- define "quorate.settings" -}}
{{- $known := .Files.Get "settings.yaml" | fromYaml }}
{{- $all := dict }}
{{- range $name, $settings := $known }}
{{- range $key, $setting := $settings }}{{ $_ := set $all (printf "%s.%s" $name $key) $setting.default }}{{ end }}
{{- end }}
{{- /* A certificate can have wildcards, but http.hosts can't. */}}
{{- $hosts := regexReplaceAll `,\*[^,]*` (include "quorate.hosts" .) "" }}
{{- /* A pod gets SIGTERM before it is removed from the endpoints, so it needs a stop_delay. */}}
{{- $sections := dict
  "server" (dict "listen_host" "::" "stop_delay" "5s")
  "http" (dict "hosts" $hosts)
  "tls" (dict "mode" "required" "ca" "ca.crt" "cert" "tls.crt" "key" "tls.key")
  "auth" (dict "users_file" "users.toml") }}
{{- range $name, $settings := mergeOverwrite $sections (.Values.config | default dict | deepCopy) }}
{{- $section := get $known $name | required (printf "config.%s is no section of cluster.toml" $name) | default dict }}
{{- $settings = include "quorate.checkedTable" (list (printf "config.%s" $name) $section $settings) | fromJson }}
{{- range $key, $value := $settings }}{{ $_ := set $all (printf "%s.%s" $name $key) $value }}{{ end }}

[{{ $name }}]
{{- include "quorate.table" $settings }}
{{- end }}
{{- include "quorate.checkAmounts" $all }}
{{- include "quorate.checkNames" (list .Values $all) }}
{{- range $name, $settings := .Values.keyspaces }}
{{- $path := printf "keyspaces.%s" $name }}
{{- $settings = include "quorate.checkedTable" (list $path $known.keyspace $settings) | fromJson }}
{{- include "quorate.checkKeyspace" (list $path $settings) }}

[[keyspace]]
name = {{ quote $name }}
{{- include "quorate.table" $settings }}
{{- end }}
{{- end }}

{{/*
The cluster.toml of one pod. Takes the root context, the shared settings and the pod's number.

The first three pods list each other, so none of them founds a cluster alone after it has lost its volume. The others join.
All begin in the zone "unknown", because either all members have a zone or none, and each learns its own only when it runs.
*/}}
{{- define "quorate.config" -}}
{{- $root := first . }}
{{- $name := include "quorate.name" $root }}
{{- $joins := ge (last .) 3 -}}
[cluster]
name = "{{ $name }}"
{{- if $joins }}
seeds = "{{ include "quorate.seeds" $root }}"
{{- end }}
{{- index . 1 }}
{{- range ternary (list (last .)) (until 3) $joins }}
{{- $host := printf "%s-%d.%s" $name . (include "quorate.domain" $root) }}

[[node]]
id = "{{ $name }}-{{ . }}"
addr = "{{ $host }}:7381"
resp_addr = "{{ $host }}:7379"
{{- if ($root.Values.sentinel).enabled }}
sentinel_addr = "{{ $host }}:26379"
{{- end }}
http_addr = "{{ $host }}:7380"
zone = "unknown"
{{- end }}
{{- end }}
