# One server with four volumes, for `kubectl apply -f`. Rendered from the Helm chart:
#   helm template copyset deploy/helm/copyset --no-hooks --set mode=single,setup.enabled=false
---
# Source: copyset/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: copyset
  labels:
    app.kubernetes.io/name: copyset
    app.kubernetes.io/instance: "copyset"
    app.kubernetes.io/version: "0.3.0"
    helm.sh/chart: copyset-0.3.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: copyset
      app.kubernetes.io/instance: "copyset"

---
# Source: copyset/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: copyset
  labels:
    app.kubernetes.io/name: copyset
    app.kubernetes.io/instance: "copyset"
    app.kubernetes.io/version: "0.3.0"
    helm.sh/chart: copyset-0.3.0

---
# Source: copyset/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: copyset
  labels:
    app.kubernetes.io/name: copyset
    app.kubernetes.io/instance: "copyset"
    app.kubernetes.io/version: "0.3.0"
    helm.sh/chart: copyset-0.3.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: copyset
    app.kubernetes.io/instance: "copyset"
  ports:
    - name: s3
      port: 9000
      targetPort: s3
---
# Source: copyset/templates/services.yaml
# The names of the pods, and the targets of the ServiceMonitor.
apiVersion: v1
kind: Service
metadata:
  name: copyset-pods
  labels:
    app.kubernetes.io/name: copyset
    app.kubernetes.io/instance: "copyset"
    app.kubernetes.io/version: "0.3.0"
    helm.sh/chart: copyset-0.3.0
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: copyset
    app.kubernetes.io/instance: "copyset"
  ports:
    - { name: metrics, port: 9101, targetPort: metrics }

---
# Source: copyset/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: copyset
  labels:
    app.kubernetes.io/name: copyset
    app.kubernetes.io/instance: "copyset"
    app.kubernetes.io/version: "0.3.0"
    helm.sh/chart: copyset-0.3.0
  annotations:
    copyset.io/endpoint: "http://copyset.default.svc:9000"
spec:
  replicas: 1
  serviceName: copyset-pods
  # The nodes of a site need each other for writes, so none waits for another one to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: copyset
      app.kubernetes.io/instance: "copyset"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: copyset
        app.kubernetes.io/name: copyset
        app.kubernetes.io/version: 0.3.0
        helm.sh/chart: copyset-0.3.0
      annotations:
        # A ConfigMap would give new values to an old pod as soon as its container restarts.
        copyset.io/config: |
          volumes:
            - /volumes/v1/copyset
            - /volumes/v2/copyset
            - /volumes/v3/copyset
            - /volumes/v4/copyset
          admin-listen: 127.0.0.1:9003
    spec:
      serviceAccountName: copyset
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      containers:
        - name: copyset
          image: copyset:0.3.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - { name: COPYSET_KUBERNETES_ACCESS_DIR, value: /etc/copyset/api-access }
            - { name: COPYSET_CONFIG, value: /etc/copyset/copyset.yaml }
          ports:
            - { name: s3, containerPort: 9000 }
            - { name: metrics, containerPort: 9101 }
          startupProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
            terminationGracePeriodSeconds: 60
          livenessProbe:
            # This page does not depend on the catalog, because a restart cannot bring back a quorum.
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            # A frozen server ignores SIGTERM, and must not get the time in which a working one waits for its site.
            terminationGracePeriodSeconds: 60
          readinessProbe:
            # A server that cannot write still serves reads, unless it is cut off from the other nodes.
            httpGet: { path: "/readyz?readonlycode=200", port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests:
              cpu: "1"
              memory: 4Gi
          volumeMounts:
            - { name: config, mountPath: /etc/copyset/copyset.yaml, subPath: copyset.yaml, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            - { name: api-access, mountPath: /etc/copyset/api-access, readOnly: true }
            - { name: data, mountPath: /data }
            - { name: volume-1, mountPath: /volumes/v1 }
            - { name: volume-2, mountPath: /volumes/v2 }
            - { name: volume-3, mountPath: /volumes/v3 }
            - { name: volume-4, mountPath: /volumes/v4 }
      volumes:
        - name: config
          downwardAPI:
            items: [{ path: copyset.yaml, fieldRef: { fieldPath: "metadata.annotations['copyset.io/config']" } }]
        - name: tmp
          emptyDir: {}
        # With this token, the server fetches the public keys that verify the tokens of other pods.
        - name: api-access
          projected:
            sources:
              - serviceAccountToken: { path: token, expirationSeconds: 600 }
              - configMap: { name: kube-root-ca.crt }
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 20Gi
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: volume-1
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 100Gi
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: volume-2
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 100Gi
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: volume-3
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 100Gi
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: volume-4
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 100Gi
