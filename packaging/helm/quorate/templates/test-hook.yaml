apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-test") | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template: {{- include "quorate.kvctl" (dict "root" . "args" (list "status" "--exit-code")) | nindent 4 }}
