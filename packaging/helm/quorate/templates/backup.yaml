{{- with .Values.backup }}
{{- if .enabled }}
{{- if eq (empty .to) (empty .existingClaim) }}
{{- fail "backups need either backup.to or backup.existingClaim" }}
{{- end }}
{{- if and (.ca).configMap (.ca).secret }}
{{- fail "set only one of backup.ca.configMap and backup.ca.secret" }}
{{- end }}
{{- $account := (.serviceAccount).name }}
{{- if (.serviceAccount).create }}
{{- $account = $account | default (printf "%s-backup" (include "quorate.name" $)) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
  annotations: {{ .serviceAccount.annotations | default dict | toJson }}
automountServiceAccountToken: false
---
{{- else if (.serviceAccount).annotations }}
{{- fail "backup.serviceAccount.annotations needs backup.serviceAccount.create=true" }}
{{- end }}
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
        {{- if and (dig "skipDown" true .) (not (has "--skip-down" $args)) (not (include "quorate.hasOldImage" $)) }}
        {{- $args = append $args "--skip-down" }}
        {{- end }}
        {{- include "quorate.kvctl" (dict "root" $ "args" $args "account" $account "backup" .) | nindent 8 }}
{{- end }}
{{- end }}
