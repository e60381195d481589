{{- $protocol := "" }}
{{- with .Values.service.appProtocol }}{{ $protocol = printf ", appProtocol: %q" . }}{{ end -}}
# The pods' names. A pod is ready only when it reaches its peers, so the names must resolve before that.
apiVersion: v1
kind: Service
metadata: {{- include "quorate.metadata" (list . "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: native, port: 7381{{ $protocol }}}
---
# The pods that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 7379{{ $protocol }}}
    - {name: http, port: 7380{{ $protocol }}}
    {{- if (.Values.sentinel).enabled }}
    - {name: sentinel, port: 26379{{ $protocol }}}
    {{- end }}
