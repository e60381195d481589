{{/* The fields that all pods share. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- $security := .Values.podSecurityContext | default dict }}
securityContext: {{ if .Values.openshift }}{{ omit $security "fsGroup" | toJson }}{{ else }}{{ toJson $security }}{{ end }}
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

{{/* The labels, annotations and spec of a pod that runs kvctl. Takes a dict of root, args, and optionally account and backup. */}}
{{- define "quorate.kvctl" -}}
{{- $backup := .backup | default dict }}
{{- $ca := $backup.ca | default dict -}}
metadata:
  labels:
    {{- include "quorate.labels" .root | nindent 4 }}
    app.kubernetes.io/component: kvctl
  annotations: {{ toJson .root.Values.jobs.podAnnotations }}
spec:
  {{- include "quorate.pod" .root | nindent 2 }}
  {{- with .account }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  restartPolicy: Never
  containers:
    - name: kvctl
      command: [/kvctl]
      args: {{ toJson .args }}
      {{- include "quorate.container" .root | nindent 6 }}
        {{- if or $ca.configMap $ca.secret }}
        - {name: AWS_CA_BUNDLE, value: /etc/quorate/backup-ca.crt}
        {{- end }}
        {{- range $name, $value := $backup.env }}
        - {name: {{ quote $name }}, value: {{ quote $value }}}
        {{- end }}
      {{- with $backup.existingSecret }}
      envFrom:
        - secretRef: {name: {{ quote . }}}
      {{- end }}
      resources: {{ toJson .root.Values.jobs.resources }}
      volumeMounts:
        - {name: login, mountPath: /etc/quorate, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- if $backup.existingClaim }}
        - {name: backup, mountPath: /backup}
        {{- end }}
  volumes:
    # A restore of single keys keeps large collections here.
    - {name: tmp, emptyDir: {}}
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
          {{- with or $ca.configMap $ca.secret }}
          - {{ if $ca.secret }}secret{{ else }}configMap{{ end }}:
              name: {{ quote . }}
              items: [{key: {{ $ca.key | default "ca.crt" | quote }}, path: backup-ca.crt}]
          {{- end }}
    {{- with $backup.existingClaim }}
    - name: backup
      persistentVolumeClaim: {claimName: {{ quote . }}}
    {{- end }}
{{- end }}
