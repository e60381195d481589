{{- /* All pods share one certificate. It has a wildcard for their names, so scaling does not change it. */}}
{{- $name := include "quorate.name" . }}
{{- $hosts := append (include "quorate.hosts" . | splitList ",") (printf "*.%s" (include "quorate.domain" .)) }}
{{- if eq .Values.tls.source "chart" }}
{{- $oldCa := (lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name)).data }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (printf "%s-tls" $name) }}
{{- $ca := dict }}
{{- if $oldCa }}
{{- $ca = buildCustomCert (get $oldCa "tls.crt") (get $oldCa "tls.key") }}
{{- else if $old }}
{{- fail (printf "the Secret %s-ca is missing, and running nodes would refuse a new CA. Restore it, or set tls.source=secret and tls.existingSecret=%s-tls" $name $name) }}
{{- else }}
{{- $ca = genCA (printf "%s CA" $name) 3650 }}
{{- end }}
{{- $data := $old.data }}
{{- $renewAfter := dig "metadata" "annotations" "quorate/renew-after" "" $old }}
{{- $oldHosts := dig "metadata" "annotations" "quorate/hosts" "" $old }}
{{- if or (ne $oldHosts (join "," $hosts)) (gt (dateInZone "2006-01-02" now "UTC") $renewAfter) }}
{{- /* macOS refuses a lifetime above 825 days. */}}
{{- $cert := genSignedCert $name (list "127.0.0.1") $hosts 825 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) }}
{{- $renewAfter = dateInZone "2006-01-02" (dateModify "8760h" now) "UTC" }}
{{- end }}
# No pod mounts the key of the CA.
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list . "-ca") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list . "-tls") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    quorate/hosts: {{ join "," $hosts | quote }}
    quorate/renew-after: {{ quote $renewAfter }}
type: kubernetes.io/tls
data: {{ toJson $data }}
{{- else if eq .Values.tls.source "cert-manager" }}
{{- if not .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "quorate.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "quorate.metadata" (list . "-ca") | nindent 2 }}
spec:
  secretName: {{ $name }}-ca
  commonName: {{ $name }} CA
  isCA: true
  duration: 87600h
  # With another key, a renewed CA would not verify the certificates that the nodes still have.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "quorate.metadata" (list . "-ca") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
---
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ $name }}-tls
  commonName: {{ $name }}
  dnsNames: {{ toJson $hosts }}
  ipAddresses: [127.0.0.1]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  issuerRef: {{ .Values.tls.issuerRef | default (dict "kind" "Issuer" "name" (printf "%s-ca" $name)) | toJson }}
{{- end }}
