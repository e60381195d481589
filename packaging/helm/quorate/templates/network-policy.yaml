{{- if (.Values.networkPolicy).enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The nodes, and the jobs that run kvctl.
    - ports: [{port: 7381}]
      from:
        - podSelector:
            matchLabels: {{ omit (include "quorate.selector" . | fromYaml) "app.kubernetes.io/component" | toJson }}
        {{- range .Values.networkPolicy.nativeClients }}
        - {{ toJson . }}
        {{- end }}
    # An empty list would admit everyone.
    - ports: [{port: 7379}, {port: 7380}{{ if (.Values.sentinel).enabled }}, {port: 26379}{{ end }}]
      from: {{ .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) | toJson }}
{{- end }}
