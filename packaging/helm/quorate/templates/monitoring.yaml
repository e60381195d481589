{{- $name := include "quorate.name" . }}
{{- $cluster := printf "%s/%s" .Release.Namespace $name }}
{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      scheme: https
      tlsConfig:
        serverName: {{ $name }}
        ca:
          secret: {name: {{ include "quorate.tlsSecret" . | quote }}, key: ca.crt}
      basicAuth:
        username: {name: {{ $name }}-monitor, key: username}
        password: {name: {{ include "quorate.usersSecret" . | quote }}, key: monitor.secret}
      relabelings:
        - {action: replace, targetLabel: job, replacement: quorate}
        - {action: replace, targetLabel: quorate_cluster, replacement: {{ $cluster }}}
        # The address of a pod changes at each restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
# A PodMonitor takes the name of its user only from a Secret.
apiVersion: v1
kind: Secret
metadata: {{- include "quorate.metadata" (list . "-monitor") | nindent 2 }}
data:
  username: {{ b64enc "monitor" }}
{{- end }}
{{- if .Values.monitoring.rules }}
{{- /* Each metric gets the label of this release. Otherwise the rules of each release would fire for all others. */}}
{{- $rules := .Files.Get "alerts.yml" | fromYaml }}
{{- $label := printf "quorate_cluster=%q" $cluster }}
{{- range $rules.groups }}
{{- $group := . }}
{{- range .rules }}
{{- if and (eq .alert "QuorateBackupMissing") (not $.Values.backup.enabled) }}
{{- $_ := set $group "rules" (without $group.rules .) }}
{{- end }}
{{- $expr := regexReplaceAll `\b(quorate_\w+)([^\w{]|$)` .expr "${1}{}${2}" }}
{{- $_ := set . "expr" ($expr | replace "{" (printf "{%s," $label) | replace ",}" "}") }}
{{- $_ := set .labels "quorate_cluster" $cluster }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
