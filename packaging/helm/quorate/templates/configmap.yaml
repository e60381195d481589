apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
data:
  {{- $settings := include "quorate.settings" . }}
  {{- range until (int .Values.replicas) }}
  {{ include "quorate.name" $ }}-{{ . }}.toml: |
    {{- include "quorate.config" (list $ $settings .) | nindent 4 }}
  {{- end }}
