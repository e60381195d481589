{{/* A dict as the lines of a TOML table. toToml would write whole numbers from a values file as 3.0. */}}
{{- define "quorate.table" -}}
{{- range $key, $value := . }}
{{- /* Helm reads YAML 1.1, in which the key n means false. */}}
{{ eq $key "false" | ternary "n" $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/* The part of cluster.toml that all nodes share. It does not depend on `replicas`, so scaling restarts no pod. */}}
{{- define "quorate.settings" -}}
{{- /* A pod gets SIGTERM before it is removed from the endpoints, so it needs a stop_delay. */}}
{{- $sections := dict
  "server" (dict "listen_host" "::" "stop_delay" "5s")
  "http" (dict "hosts" (include "quorate.hosts" .))
  "tls" (dict "mode" "required" "ca" "ca.crt" "cert" "tls.crt" "key" "tls.key")
  "auth" (dict "users_file" "users.toml") }}
{{- range $name, $settings := mergeOverwrite $sections (deepCopy .Values.config) }}

[{{ $name }}]
{{- include "quorate.table" $settings }}
{{- end }}
{{- range $name, $settings := .Values.keyspaces }}

[[keyspace]]
name = {{ quote $name }}
{{- include "quorate.table" $settings }}
{{- end }}
{{- end }}

{{/*
The cluster.toml of one pod. Takes the root context and the pod's number.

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
{{- include "quorate.settings" $root }}
{{- range ternary (list (last .)) (until 3) $joins }}
{{- $host := printf "%s-%d.%s" $name . (include "quorate.domain" $root) }}

[[node]]
id = "{{ $name }}-{{ . }}"
addr = "{{ $host }}:7381"
resp_addr = "{{ $host }}:7379"
http_addr = "{{ $host }}:7380"
zone = "unknown"
{{- end }}
{{- end }}
