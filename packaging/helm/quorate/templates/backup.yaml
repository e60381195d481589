{{- with .Values.backup }}
{{- if .enabled }}
{{- if eq (empty .to) (empty .existingClaim) }}
{{- fail "backups need either backup.to or backup.existingClaim" }}
{{- end -}}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "quorate.metadata" (list $ "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: {{ int .activeDeadlineSeconds }}
      template:
        {{- $to := .to | default (printf "/backup/%s" (include "quorate.name" $)) }}
        {{- $args := concat (list "backup" "--to" $to "--keep" (.keep | int | toString)) .args }}
        {{- include "quorate.kvctl" (dict "root" $ "args" $args "claim" .existingClaim "envSecret" .existingSecret) | nindent 8 }}
{{- end }}
{{- end }}
