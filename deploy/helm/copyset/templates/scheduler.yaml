{{- if (.Values.scheduler).enabled -}}
{{- $store := include "copyset.fullname" . -}}
{{- $name := printf "%s-scheduler" ($store | trunc 53 | trimSuffix "-") -}}
{{- /* These pods have another name, so that the Services and the disruption budget of the store do not select them. */ -}}
{{- $selector := dict "app.kubernetes.io/name" "copyset-scheduler" "app.kubernetes.io/instance" .Release.Name -}}
{{- $labels := merge (dict) $selector (include "copyset.labels" . | fromYaml) -}}
{{- $subject := dict "kind" "ServiceAccount" "name" $name "namespace" .Release.Namespace -}}
{{- $adminUrl := printf "https://%s-admin.%s.svc:%v" $store .Release.Namespace .Values.adminService.port -}}
{{- $keySecret := .Values.scheduler.existingSecret | default (print $store "-key-scheduler") -}}
{{- $tlsSecret := .Values.adminService.tlsSecret | default .Values.tls.existingSecret -}}
# A second scheduler for the pods with `schedulerName: {{ $store }}`. It prefers the machines that hold their data.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
data:
  scheduler.yaml: |
    apiVersion: kubescheduler.config.k8s.io/v1
    kind: KubeSchedulerConfiguration
    profiles:
      - schedulerName: {{ $store }}
    leaderElection: { resourceName: {{ $name }}, resourceNamespace: {{ .Release.Namespace | quote }} }
    # By default, a large cluster scores only a sample of its machines, which may have none of the data.
    percentageOfNodesToScore: 100
    extenders:
      - urlPrefix: http://127.0.0.1:9300
        prioritizeVerb: prioritize
        weight: {{ .Values.scheduler.weight }}
        # The extender needs the machines' labels, not only their names.
        nodeCacheCapable: false
        ignorable: true
        httpTimeout: 2s
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  replicas: 2
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
      annotations:
        checksum/config: {{ toYaml .Values.scheduler | sha256sum }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: {{ toJson $selector }} }
      containers:
        - name: scheduler
          image: {{ .Values.scheduler.image }}
          command: [kube-scheduler, --config=/etc/scheduler/scheduler.yaml, --secure-port=0]
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          resources: {{- toYaml .Values.scheduler.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/scheduler, readOnly: true }
        - name: extender
          image: {{ include "copyset.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [extender]
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          env:
            - { name: COPYSET_ADMIN_URL, value: {{ .Values.scheduler.adminUrl | default $adminUrl | quote }} }
            - { name: NODE_EXTRA_CA_CERTS, value: /etc/authority/ca.crt }
            - name: AWS_ACCESS_KEY_ID
              valueFrom: { secretKeyRef: { name: {{ $keySecret }}, key: AWS_ACCESS_KEY_ID } }
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: { secretKeyRef: { name: {{ $keySecret }}, key: AWS_SECRET_ACCESS_KEY } }
            {{- with (.Values.topology).zoneLabel }}
            - { name: COPYSET_ZONE_LABEL, value: {{ quote . }} }
            {{- end }}
          resources: {{- toYaml .Values.scheduler.resources | nindent 12 }}
          volumeMounts:
            - { name: authority, mountPath: /etc/authority, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          configMap: { name: {{ $name }} }
        # Only the certificate of the authority is mounted, not the private key.
        - name: authority
          secret:
            secretName: {{ $tlsSecret | default $keySecret }}
            items: [{ key: ca.crt, path: ca.crt }]
            # A public certificate needs no authority. That of the site is read only once, so the pod waits for it.
            optional: {{ not (empty $tlsSecret) }}
        - name: tmp
          emptyDir: {}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
{{- range $role := list "kube-scheduler" "volume-scheduler" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $.Release.Namespace }}-{{ $store }}-{{ $role }}
  labels: {{- toYaml $labels | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:{{ $role }}" }
subjects: [{{ toJson $subject }}]
{{- end }}
---
# Lets the two schedulers elect their leader.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
rules:
  - { apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $name }}], verbs: [get, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects: [{{ toJson $subject }}]
{{- end }}
