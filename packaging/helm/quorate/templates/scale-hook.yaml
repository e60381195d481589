{{- if .Values.scaleHook.enabled }}
{{- $name := include "quorate.name" . }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- /* The hook needs one of the first three pods. It must not block an upgrade that repairs them and removes no pod. */}}
{{- $isNeeded := ne (int .Values.replicas) (int .Values.scaleHook.currentReplicas) }}
{{- if $running }}
{{- $isNeeded = lt (int .Values.replicas) (dig "metadata" "annotations" "quorate/replicas" "0" $running | int) }}
{{- range until 3 }}
{{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "status" "conditions" list }}
{{- $isNeeded = or $isNeeded (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- end }}
{{- end -}}
# Runs before the StatefulSet changes, and ends when the pods beyond `replicas` have no copies left. If it fails, no pod is deleted.
# It names no pods, because a rollback runs it as it was rendered for the earlier revision.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-scale") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if $isNeeded }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  podFailurePolicy:
    rules:
      # The cluster has refused the change, and would do so again.
      - action: FailJob
        onExitCodes: {operator: In, values: [2]}
  template:
    {{- $args := list "topology" "scale" $name (toString .Values.replicas) "--zone=unknown" }}
    {{- include "quorate.kvctl" (dict "root" . "args" $args) | nindent 4 }}
{{- end }}
