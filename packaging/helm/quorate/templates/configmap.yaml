apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
data:
  {{- range until (int .Values.replicas) }}
  {{ include "quorate.name" $ }}-{{ . }}.toml: |
    {{- include "quorate.config" (list $ .) | nindent 4 }}
  {{- end }}
