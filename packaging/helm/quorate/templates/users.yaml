{{- if not .Values.auth.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "quorate.usersSecret" .)).data | default dict }}
{{- $admin := dict "read" (list "*") "write" (list "*") "operate" true }}
{{- $users := .Values.auth.users }}
{{- if not (dig "appUser" true .Values.auth) }}{{ $users = omit $users "app" }}{{ end }}
{{- $file := "" -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list . "-users") | nindent 2 }}
  annotations:
    # As the volumes are, so that clients can log in after the release is installed again.
    helm.sh/resource-policy: keep
data:
  {{- range $user, $permissions := merge (dict "admin" $admin "monitor" (dict "observe" true)) $users }}
  {{- if kindIs "map" $permissions }}
  {{- $key := printf "%s.secret" $user }}
  {{- $secret := get $old $key | b64dec | default (randAlphaNum 32) }}
  {{- $entry := merge (dict "name" $user "secret" (printf "sha256:%s" (sha256sum $secret))) $permissions }}
  {{- $file = printf "%s[[user]]%s\n\n" $file (include "quorate.table" $entry) }}
  {{ $key }}: {{ b64enc $secret | quote }}
  {{- end }}
  {{- end }}
  users.toml: {{ b64enc $file | quote }}
{{- end }}
