{{- $name := include "copyset.fullname" . -}}
{{- $mode := .Values.mode -}}
{{- $isManaged := eq $mode "managed" -}}
{{- $isSite := ne $mode "single" -}}
{{- $waitSeconds := int .Values.safeStopSeconds -}}
{{- $keysSecret := include "copyset.keysSecret" . -}}
{{- $keyFiles := dict "master-key" .Values.masterKey "backup-key" .Values.backupKey -}}
{{- $hasClaims := not .Values.storage.urls -}}
{{- $readsTopology := or .Values.topology.zoneLabel .Values.topology.rackLabel -}}
{{- $adminTlsSecret := and .Values.adminService.enabled .Values.adminService.tlsSecret -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
  annotations:
    copyset.io/endpoint: {{ include "copyset.endpoint" . | quote }}
spec:
  replicas: {{ include "copyset.replicas" . }}
  serviceName: {{ $name }}-pods
  # The nodes of a site need each other for writes, so none waits for another one to be ready.
  podManagementPolicy: Parallel
  {{- if $isSite }}
  # During an update, the other nodes get time to use the volumes of a restarted node before the next one stops.
  minReadySeconds: 10
  {{- end }}
  selector:
    matchLabels: {{- include "copyset.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) (include "copyset.labels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        # A ConfigMap would give new values to an old pod as soon as its container restarts.
        copyset.io/config: | {{- include "copyset.config" . | trim | nindent 10 }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      serviceAccountName: {{ include "copyset.serviceAccount" . }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      terminationGracePeriodSeconds: {{ add .Values.terminationGracePeriodSeconds ($isSite | ternary $waitSeconds 0) }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "copyset.affinity" . }}
      affinity: {{- . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $readsTopology }}
      initContainers:
        - name: read-topology
          image: {{ include "copyset.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [{{ include "copyset.node" . }}, /chart/read-topology.ts]
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          env:
            - { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: ZONE_LABEL, value: {{ quote .Values.topology.zoneLabel }} }
            - { name: RACK_LABEL, value: {{ quote .Values.topology.rackLabel }} }
            {{- include "copyset.scriptEnv" . | nindent 12 }}
          resources: {{- include "copyset.resources" . | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /config, readOnly: true }
            - { name: chart, mountPath: /chart, readOnly: true }
            - { name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      {{- end }}
      containers:
        - name: copyset
          image: {{ include "copyset.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          env:
            - { name: COPYSET_KUBERNETES_ACCESS_DIR, value: /etc/copyset/api-access }
            - { name: COPYSET_CONFIG, value: {{ if $readsTopology }}/tmp{{ else }}/etc/copyset{{ end }}/copyset.yaml }
            {{- with .Values.catalog.existingSecret }}
            - name: COPYSET_CATALOG
              valueFrom: { secretKeyRef: { name: {{ . }}, key: {{ $.Values.catalog.key }} } }
            {{- end }}
            {{- if $isSite }}
            - name: COPYSET_NODE_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: COPYSET_MACHINE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            {{- end }}
            {{- if $isManaged }}
            - name: COPYSET_NODE_ADDRESS
              value: $(COPYSET_NODE_NAME).{{ include "copyset.podDomain" . }}:9001
            # Each start reads the current list, so an empty first pod asks all others before it founds a site.
            - name: COPYSET_NODE_PEERS
              valueFrom: { configMapKeyRef: { name: {{ $name }}, key: peers } }
            - name: COPYSET_SITE_KEY
              valueFrom: { secretKeyRef: { name: {{ .Values.siteKey.existingSecret | default $keysSecret }}, key: siteKey } }
            {{- if not .Values.rootKey.existingSecret }}
            - name: COPYSET_FIRST_ROOT_ACCESS_KEY_ID
              valueFrom: { secretKeyRef: { name: {{ $keysSecret }}, key: accessKeyId } }
            - name: COPYSET_FIRST_ROOT_SECRET_KEY
              valueFrom: { secretKeyRef: { name: {{ $keysSecret }}, key: secretAccessKey } }
            {{- end }}
            {{- end }}
            {{- with .Values.rootKey.existingSecret }}
            - name: COPYSET_ROOT_ACCESS_KEY_ID
              valueFrom: { secretKeyRef: { name: {{ . }}, key: accessKeyId } }
            - name: COPYSET_ROOT_SECRET_KEY
              valueFrom: { secretKeyRef: { name: {{ . }}, key: secretAccessKey } }
            {{- end }}
            {{- if .Values.adminService.enabled }}
            - { name: COPYSET_ADMIN_LISTEN, value: "0.0.0.0:9003" }
            {{- end }}
            {{- if $adminTlsSecret }}
            - { name: COPYSET_ADMIN_TLS_CERT, value: /etc/copyset/admin-tls/tls.crt }
            - { name: COPYSET_ADMIN_TLS_KEY, value: /etc/copyset/admin-tls/tls.key }
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: s3, containerPort: 9000 }
            - { name: metrics, containerPort: 9101 }
            {{- if .Values.adminService.enabled }}
            - { name: admin, containerPort: 9003 }
            {{- end }}
            {{- if .Values.siteService.enabled }}
            - { name: sites, containerPort: 9002 }
            {{- end }}
            {{- if $isSite }}
            - { name: nodes, containerPort: 9001 }
            {{- end }}
            {{- if $isManaged }}
            - { name: etcd-clients, containerPort: 9004 }
            - { name: etcd-peers, containerPort: 9005 }
            {{- end }}
          {{- if $isSite }}
          lifecycle:
            preStop: { exec: { command: [sh, /chart/before-stop.sh, "{{ $waitSeconds }}", {{ include "copyset.podDomain" . }}] } }
          {{- end }}
          startupProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
            terminationGracePeriodSeconds: {{ max 1 .Values.terminationGracePeriodSeconds }}
          livenessProbe:
            # This page does not depend on the catalog, because a restart cannot bring back a quorum.
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            # A frozen server ignores SIGTERM, and must not get the time in which a working one waits for its site.
            terminationGracePeriodSeconds: {{ max 1 .Values.terminationGracePeriodSeconds }}
          readinessProbe:
            # A server that cannot write still serves reads, unless it is cut off from the other nodes.
            httpGet: { path: "/readyz?readonlycode=200", port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{- include "copyset.resources" . | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/copyset/copyset.yaml, subPath: copyset.yaml, readOnly: true }
            {{- if $isSite }}
            - { name: chart, mountPath: /chart, readOnly: true }
            {{- end }}
            - { name: tmp, mountPath: /tmp }
            - { name: api-access, mountPath: /etc/copyset/api-access, readOnly: true }
            - { name: data, mountPath: /data }
            {{- if $hasClaims }}
            {{- range $at := until (int .Values.storage.volumes) }}
            - { name: volume-{{ add1 $at }}, mountPath: /volumes/v{{ add1 $at }} }
            {{- end }}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - { name: tls, mountPath: /etc/copyset/tls, readOnly: true }
            {{- end }}
            {{- if $adminTlsSecret }}
            - { name: admin-tls, mountPath: /etc/copyset/admin-tls, readOnly: true }
            {{- end }}
            {{- range $file, $source := $keyFiles }}
            {{- if $source.existingSecret }}
            - { name: {{ $file }}, mountPath: /etc/copyset/{{ $file }}, readOnly: true }
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          downwardAPI:
            items: [{ path: copyset.yaml, fieldRef: { fieldPath: "metadata.annotations['copyset.io/config']" } }]
        {{- if or $isSite $readsTopology }}
        - name: chart
          configMap: { name: {{ $name }} }
        {{- end }}
        - name: tmp
          emptyDir: {}
        # With this token, the server fetches the public keys that verify the tokens of other pods.
        - name: api-access
          projected:
            sources:
              - serviceAccountToken: { path: token, expirationSeconds: 600 }
              - configMap: { name: kube-root-ca.crt }
        {{- if not $hasClaims }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: { secretName: {{ . }} }
        {{- end }}
        {{- with $adminTlsSecret }}
        - name: admin-tls
          secret: { secretName: {{ . }} }
        {{- end }}
        {{- range $file, $source := $keyFiles }}
        {{- if $source.existingSecret }}
        - name: {{ $file }}
          secret:
            secretName: {{ $source.existingSecret }}
            items: [{ key: {{ $source.key | quote }}, path: key }]
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if $hasClaims }}
  volumeClaimTemplates: {{- include "copyset.claims" . | trim | nindent 4 }}
  {{- end }}
