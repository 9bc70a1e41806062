{{- if .Values.fleet.enabled -}}
{{- $fleet := .Values.fleet -}}
{{- $name := include "copyset.fleetName" . -}}
{{- $selector := include "copyset.fleetSelector" . | fromYaml -}}
{{- $labels := merge (dict) $selector (include "copyset.labels" . | fromYaml) -}}
{{- $user := .Values.podSecurityContext | default dict -}}
# One edge on each chosen machine. Together they share one cache.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  # During an update, the other members learn the address of a new pod before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with $fleet.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $fleet.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      initContainers:
        # Kubernetes creates a host directory for root, and does not apply fsGroup to it.
        - name: own-directory
          image: {{ include "copyset.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sh, -c, "chown {{ int (dig "runAsUser" 1000 $user) }} /data && chmod 700 /data"]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN, FOWNER] }
          resources: {{- toYaml ($fleet.resources | default dict) | nindent 12 }}
          volumeMounts:
            - { name: cache, mountPath: /data }
      containers:
        - name: edge
          image: {{ include "copyset.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [edge, serve]
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          env:
            - name: COPYSET_TOKEN
              valueFrom: { secretKeyRef: { name: {{ $name }}, key: token } }
            - name: COPYSET_MACHINE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - { name: COPYSET_BUDGET, value: {{ quote $fleet.budget }} }
            - { name: COPYSET_UPSTREAM, value: "{{ $name }}-upstream.{{ .Release.Namespace }}.svc:9002" }
            - { name: COPYSET_MEMBER_LISTEN, value: "0.0.0.0:9006" }
            - { name: COPYSET_MEMBER_ADDRESS, value: "$(POD_IP):9006" }
            # The pods of tenants share the network between the members.
            - { name: COPYSET_ENCRYPT_BLOCKS, value: "on" }
            {{- with .Values.config.region }}
            - { name: COPYSET_REGION, value: {{ quote . }} }
            {{- end }}
            {{- if $fleet.tlsSecret }}
            - { name: COPYSET_TLS_CERT, value: /etc/copyset/tls/tls.crt }
            - { name: COPYSET_TLS_KEY, value: /etc/copyset/tls/tls.key }
            {{- end }}
            {{- with $fleet.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: s3, containerPort: 9000 }
            - { name: members, containerPort: 9006 }
            - { name: metrics, containerPort: 9101 }
          startupProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe:
            # A member reads its token only at the start, so it also restarts if the setup job has stored another one.
            exec:
              command:
                - sh
                - -ec
                - |
                  [ ! -s /fleet/token ] || [ "$(cat /fleet/token)" = "$COPYSET_TOKEN" ]
                  {{ include "copyset.node" . }} -e 'process.exit((await fetch("http://127.0.0.1:9101/healthz")).ok ? 0 : 1)'
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{- toYaml ($fleet.resources | default dict) | nindent 12 }}
          volumeMounts:
            - { name: cache, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: token, mountPath: /fleet, readOnly: true }
            {{- if $fleet.tlsSecret }}
            - { name: tls, mountPath: /etc/copyset/tls, readOnly: true }
            {{- end }}
      volumes:
        - name: cache
          hostPath:
            path: {{ printf "%s/%s.%s" $fleet.hostPath $name .Release.Namespace | quote }}
            type: DirectoryOrCreate
        - name: tmp
          emptyDir: {}
        - name: token
          secret: { secretName: {{ $name }}, optional: true }
        {{- with $fleet.tlsSecret }}
        - name: tls
          secret: { secretName: {{ . }} }
        {{- end }}
---
# An application reaches only the member on its own machine, so no other machine sees its credentials.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  internalTrafficPolicy: Local
  selector: {{- toYaml $selector | nindent 4 }}
  ports:
    - { name: s3, port: 9000, targetPort: s3 }
    - { name: metrics, port: 9101, targetPort: metrics }
---
# The members call the site here, because the addresses in their token do not outlive its pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-upstream
  labels: {{- include "copyset.labels" . | nindent 4 }}
spec:
  selector: {{- include "copyset.selector" . | nindent 4 }}
  ports:
    - { name: sites, port: 9002 }
{{- if include "copyset.hasNetworkPolicy" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 9006 }]
      from:
        - podSelector:
            matchLabels: {{- toYaml $selector | nindent 14 }}
    # A member forwards requests to the site, so it admits the same clients.
    {{- range $value, $port := dict "s3From" 9000 "metricsFrom" 9101 }}
    - ports: [{ port: {{ $port }} }]
      {{- with get $.Values.networkPolicy $value }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (dict) $labels .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - targetLabel: job
          replacement: copyset-{{ .Release.Namespace }}-{{ .Release.Name }}-fleet
{{- end }}
{{- end }}
