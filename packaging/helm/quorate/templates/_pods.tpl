{{/* The fields that all pods share. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. The last is `env`, which a container can continue. The variables are for kvctl. */}}
{{- define "quorate.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - {name: KV_ENDPOINTS, value: {{ include "quorate.seeds" . | quote }}}
  - {name: KV_CACERT, value: /etc/quorate/ca.crt}
  - {name: KV_USER, value: admin}
  - {name: KV_SECRET_FILE, value: /etc/quorate/admin.secret}
{{- end }}

{{/* The labels, annotations and spec of a pod that runs kvctl. Takes a dict of root, args, and optionally claim and envSecret. */}}
{{- define "quorate.kvctl" -}}
metadata:
  labels:
    {{- include "quorate.labels" .root | nindent 4 }}
    app.kubernetes.io/component: kvctl
  annotations: {{ toJson .root.Values.jobs.podAnnotations }}
spec:
  {{- include "quorate.pod" .root | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: kvctl
      command: [/kvctl]
      args: {{ toJson .args }}
      {{- include "quorate.container" .root | nindent 6 }}
      {{- with .envSecret }}
      envFrom:
        - secretRef: {name: {{ quote . }}}
      {{- end }}
      resources: {{ toJson .root.Values.jobs.resources }}
      volumeMounts:
        - {name: login, mountPath: /etc/quorate, readOnly: true}
        {{- if .claim }}
        - {name: backup, mountPath: /backup}
        {{- end }}
  volumes:
    - name: login
      projected:
        # 0440
        defaultMode: 288
        sources:
          - secret:
              name: {{ include "quorate.tlsSecret" .root | quote }}
              items: [{key: ca.crt, path: ca.crt}]
          - secret:
              name: {{ include "quorate.usersSecret" .root | quote }}
              items: [{key: admin.secret, path: admin.secret}]
    {{- with .claim }}
    - name: backup
      persistentVolumeClaim: {claimName: {{ quote . }}}
    {{- end }}
{{- end }}
