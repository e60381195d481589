{{- $name := include "quorate.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  annotations:
    # For the hook. Unlike spec.replicas, `kubectl scale` does not change it.
    quorate/replicas: {{ .Values.replicas | quote }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # By default the second pod would wait for the first, which is never ready alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "quorate.selector" . | fromYaml) .Values.podLabels | toJson }}
      annotations: {{ merge (dict "checksum/config" (include "quorate.settings" . | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $policy := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.machines }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $policy }}
          labelSelector:
            matchLabels: {{- include "quorate.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: replica
          args: ["--config=/etc/quorate/$(POD).toml", "--node=$(POD)", "--keep-zone=$(ZONE)"]
          {{- include "quorate.container" . | nindent 10 }}
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # From 1.35 on, Kubernetes copies this label from the pod's machine. Before that, it is empty.
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
          ports:
            - {name: redis, containerPort: 7379}
            - {name: http, containerPort: 7380}
            - {name: native, containerPort: 7381}
            {{- /* The checksum does not cover sentinel_addr, so it is this port that restarts the pods. */}}
            {{- if (.Values.sentinel).enabled }}
            - {name: sentinel, containerPort: 26379}
            {{- end }}
          {{- $oldPath := and (include "quorate.hasOldImage" .) "/health/ready" }}
          # /health needs neither TLS nor a user.
          readinessProbe:
            httpGet: {path: {{ $oldPath | default "/health/serving" }}, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # It succeeds while a node joins or recovers, and without a quorum, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: data, mountPath: /var/lib/quorate}
      volumes:
        - name: config
          projected:
            # 0440: the node reads by fsGroup.
            defaultMode: 288
            sources:
              - configMap: {name: {{ $name }}}
              - secret: {name: {{ include "quorate.tlsSecret" . | quote }}}
              - secret:
                  name: {{ include "quorate.usersSecret" . | quote }}
                  items: [{key: users.toml, path: users.toml}, {key: admin.secret, path: admin.secret}]
  # Claims are retained, as by default. Otherwise `kubectl scale --replicas=0` would delete all data.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
