{{- if .Values.scaleHook.enabled }}
{{- $name := include "quorate.name" . }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- /* The hook needs a running cluster. It must not block an upgrade that repairs a stopped one and removes no pod. */}}
{{- $isDown := and $running (not (dig "status" "readyReplicas" 0 $running)) }}
{{- $shrinks := lt (int .Values.replicas) (dig "metadata" "annotations" "quorate/replicas" "0" $running | int) -}}
# Runs before the StatefulSet changes, and ends when the pods beyond `replicas` have no copies left. If it fails, no pod is deleted.
# It names no pods, because a rollback runs it as it was rendered for the earlier revision.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-scale") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if or $shrinks (not $isDown) }}pre-upgrade,{{ end }}pre-rollback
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
