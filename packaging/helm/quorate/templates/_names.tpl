{{/* The name of the StatefulSet and of the cluster. Cutting a long one could give two releases the same name. */}}
{{- define "quorate.name" -}}
{{- $name := ternary .Release.Name (printf "%s-quorate" .Release.Name) (contains "quorate" .Release.Name) }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" $name) }}
{{- fail (printf "%s must begin with a letter, and have at most 45 letters, digits or dashes: choose another release name" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* The domain in which each pod has its name. */}}
{{- define "quorate.domain" -}}
{{ include "quorate.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The first three pods. They found the cluster, and no scaling removes them. */}}
{{- define "quorate.seeds" -}}
{{- range $number := until 3 }}
{{- if $number }},{{ end }}{{ include "quorate.name" $ }}-{{ $number }}.{{ include "quorate.domain" $ }}:7381
{{- end }}
{{- end }}

{{/* The names by which clients reach the nodes, with commas between them. */}}
{{- define "quorate.hosts" -}}
{{- $name := include "quorate.name" . }}
{{- $short := printf "%s.%s" $name .Release.Namespace }}
{{- $service := list $name $short (printf "%s.svc" $short) (printf "%s.svc.%s" $short .Values.clusterDomain) }}
{{- concat $service (list "localhost") .Values.tls.hosts | uniq | join "," }}
{{- end }}

{{- define "quorate.tlsSecret" -}}
{{- if eq .Values.tls.source "secret" }}
{{- required "tls.source is \"secret\", so set tls.existingSecret" .Values.tls.existingSecret }}
{{- else if .Values.tls.existingSecret }}
{{- fail "tls.existingSecret needs tls.source=secret" }}
{{- else }}
{{- include "quorate.name" . }}-tls
{{- end }}
{{- end }}

{{- define "quorate.usersSecret" -}}
{{ .Values.auth.existingSecret | default (printf "%s-users" (include "quorate.name" .)) }}
{{- end }}

{{/* The pods of the nodes, without those of jobs. It has no version, because a selector can't change. */}}
{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end }}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The metadata of an object. Takes the root context and the suffix of the name. */}}
{{- define "quorate.metadata" -}}
{{- $root := first . -}}
name: {{ include "quorate.name" $root }}{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- include "quorate.labels" $root | nindent 2 }}
{{- end }}

{{/* Not empty if the image is of release 0.4, which has neither /health/serving nor `backup --skip-down`. */}}
{{- define "quorate.hasOldImage" -}}
{{ regexFind `^v?0\.4\.` .Values.image.tag }}
{{- end }}
