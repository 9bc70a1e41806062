# Without any values, a release is a site of three pods on three machines. See docs/operating/kubernetes.md.

# Where the metadata is:
#   managed   in etcd, which the pods run themselves
#   external  in the database of `catalog.existingSecret`
#   single    in one server with several volumes
mode: managed
# By default 3, or 1 for a single server. Drain a pod before you lower this.
replicaCount: null

# A job creates and updates what the next three values name. Whatever you remove here stays in the store.
buckets: {}
#  models: {}
#  runs: { copies: 3, quota: 20TiB, versioning: true }
#  archive: { erasure: 3+3 } # for three pods; docs/operating/erasure-coding.md has the codes for more

# Each access key is stored with the endpoint in the Secret NAME-key-KEY. The rights of a key or a role are the sum of
# `read` and `write` (lists of buckets), `admin` (read-only or full) and `policy`. With `useFleet: true`, the Secret
# leads clients to the `fleet`.
keys: {}
#  trainer: { read: [models], write: [runs] }
#  inference: { read: [models] }
#  logs: { policy: { Statement: [{ Effect: Allow, Action: "s3:PutObject", Resource: "arn:aws:s3:::runs/logs/*" }] } }

# A role is for `serviceAccounts` of this cluster, or for the `groups` and `subjects` of an OpenID provider, which is
# `config.oidc-issuer` unless the role has an `issuer`. It can also have `audiences`, `groupsClaim` and `issuerCa` (PEM).
# `copyClusterKeys: true` stores the cluster's present public keys in the role, for sites outside this cluster.
# See docs/operating/single-sign-on.md.
roles: {}
#  trainer: { write: [runs], serviceAccounts: ["ml:trainer"] }
#  admins: { admin: full, groups: [storage-admins], issuer: "https://login.example.com", audiences: [copyset] }

# The job and the pod of `helm test`. They may run commands in the store's pods, and write the Secrets of this release.
# The pod that checks the values before each upgrade also gets `podAnnotations` and `resources`, and is always enabled.
setup:
  enabled: true
  # The endpoint in the Secrets, if your certificate does not cover NAME.NAMESPACE.svc.
  endpoint: ""
  # How long `helm test` waits for the store to become safe.
  testSeconds: 120
  # For example, to keep out the sidecar of a service mesh, with which the job would never end.
  podAnnotations: {}
  resources:
    requests:
      cpu: 10m
      memory: 128Mi

image:
  repository: copyset
  # By default the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""

storage:
  # Volumes in each pod. Each gets a PVC of its own, which should be a disk of its own. An upgrade refuses changes
  # to `storage`; docs/operating/kubernetes-runbooks.md shows how to get larger disks.
  volumes: 4
  size: 100Gi
  storageClass: ""
  accessModes: [ReadWriteOnce]
  # The data directory, with the metadata. etcd needs a fast disk, and twice its quota of 8 GiB to defragment.
  data:
    size: 20Gi
    storageClass: ""
  # Volumes that all pods reach, instead of PVCs. docs/operating/nodes.md explains the URLs.
  urls: []
  #  - s3://copyset/v1?endpoint=https://ceph1:7480&credentials=/etc/copyset/ceph/credentials

catalog:
  # A Secret with the URL of PostgreSQL or etcd, for `mode: external`.
  existingSecret: ""
  key: url

rootKey:
  # A Secret with the fields `accessKeyId` and `secretAccessKey`. By default a key is generated.
  existingSecret: ""

siteKey:
  # A Secret with the field `siteKey`, which admits pods to a managed site: `openssl rand -hex 32`. By default the job
  # generates this key and the root key, in the Secret NAME-keys.
  existingSecret: ""

# The chart never generates the next two keys, because you must have a copy outside the cluster.
masterKey:
  # A Secret with the file from `copyset encryption create-master-key`. See docs/operating/encryption.md.
  existingSecret: ""
  key: key
backupKey:
  # A Secret with the file from `copyset backup create-key`, for `config.backup-url`. See docs/operating/back-up.md.
  existingSecret: ""
  key: key

# Lets the store's pods use the network of their machines, with the ports 9000 to 9005 and 9101. No NetworkPolicy
# protects them there.
hostNetwork: false

# Lets only the site's own pods reach the node port and etcd.
networkPolicy:
  # By default true for a managed site.
  enabled: null
  # Who may reach the other ports, as `from` of a NetworkPolicy. An empty list allows everybody.
  s3From: []
  adminFrom: []
  sitesFrom: []
  metricsFrom: []

tls:
  # Lets a managed site sign the certificates of the S3 API and the console itself. The S3 API then refuses HTTP.
  site: false
  # Further names and addresses for those certificates. The names of the Services are included.
  names: []
  # A Secret of the type kubernetes.io/tls. With it, the S3 API uses HTTPS.
  existingSecret: ""

# The labels of Kubernetes nodes that name a pod's zone and rack. The copies of a block are spread over them. If one is
# set, the chart adds a ClusterRole that may read nodes.
topology:
  zoneLabel: "" # usually topology.kubernetes.io/zone
  rackLabel: ""

# Further options of copyset.yaml, for example `memory-bytes: 4GiB`. docs/reference/options.md lists them.
config: {}

service:
  type: ClusterIP
  port: 9000
  nodePort: null
  annotations: {}
  # With PreferSameNode, a client reaches the pod on its own machine if there is one.
  trafficDistribution: ""

# For replication with sites outside this cluster, a Service of their own leads them to the pods. Set
# `config.site-address` to the host and port at which they reach that Service. See docs/operating/sites.md.
siteService:
  enabled: false
  type: LoadBalancer
  port: 9002
  nodePort: null
  annotations: {}

# The web console, and the admin API for commands outside the pods, as the Service NAME-admin. It needs TLS. Set
# `config.console-url` to the address at which browsers reach it; the options for single sign-on go into `config` too.
# Without it, `kubectl port-forward` reaches the console. See docs/operating/console.md and remote-administration.md.
adminService:
  enabled: false
  # A Secret of the type kubernetes.io/tls. By default the certificate of `tls`. Without that, a managed site signs
  # one, and the S3 API stays on HTTP.
  tlsSecret: ""
  type: ClusterIP
  port: 9003
  nodePort: null
  annotations: {}

# Set config.trusted-proxies to the addresses of the ingress controller, so that policies see the real client.
ingress:
  enabled: false
  className: ""
  annotations:
    # Objects can have any size and are passed on while they arrive.
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "300"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "300"
  hosts: []
  #  - s3.example.com
  tls: []
  #  - secretName: s3-example-com
  #    hosts: [s3.example.com]

# A second scheduler, which prefers the machines that hold a pod's data set. See docs/operating/scheduling.md.
scheduler:
  enabled: false
  # The image of kube-scheduler, in the version of the cluster.
  image: ""
  # The buckets of the data sets. The setup job creates a key that may list and locate their objects.
  buckets: []
  # Your own key instead: a Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, with `tls.site`, ca.crt.
  existingSecret: ""
  # The certificate of `adminService` must be valid for this URL, by default https://NAME-admin.NAMESPACE.svc:9003.
  # The extender trusts the field `ca.crt` of the certificate's Secret.
  adminUrl: ""
  # How much the data counts. Kubernetes' own scores have weights from 1 to 3.
  weight: 5
  # For each of the two containers.
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

# A cache that the GPU machines share, as the DaemonSet and the Service NAME-fleet. See docs/operating/fleets.md.
fleet:
  enabled: false
  # The buckets to cache. Whoever controls one of the machines can read their unencrypted objects.
  buckets: []
  # The disk space on each machine, such as 500GiB.
  budget: ""
  # Each machine keeps its cache in a new directory below this one, which should be on a fast local disk.
  hostPath: /var/lib/copyset-fleets
  # A Secret of the type kubernetes.io/tls. With it, the members use HTTPS.
  tlsSecret: ""
  # Only pods on the chosen machines can use the Service.
  nodeSelector: {}
  tolerations: []
  resources:
    requests:
      cpu: "1"
      memory: 3Gi
  # Further options of `copyset edge serve`, such as COPYSET_MEMORY_BYTES.
  extraEnv: []

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
# The alert rules and the dashboard cover all stores that a Prometheus scrapes, so enable them in only one release.
prometheusRule:
  enabled: false
  labels: {}
# A ConfigMap, which the sidecar of Grafana's chart finds by its label.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

serviceAccount:
  create: true
  name: ""
  annotations: {}

# Unless you name the memory here, a pod requests enough for ten million objects on a large machine: 12Gi in a managed
# site, and 4Gi in the other modes. 3Gi is enough for a trial. See docs/operating/limits.md.
resources:
  requests:
    cpu: "1"
nodeSelector: {}
tolerations: []
# By default, pods with disks must run on different machines, and pods without disks prefer to. A `podAntiAffinity`
# here replaces that rule; `podAntiAffinity: {}` lets a test cluster run all pods on one machine.
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""
# At least 10s longer than `drain-timeout` (20s), the time for running requests to finish.
terminationGracePeriodSeconds: 60
# Before one of several pods stops, it waits at most this long until the data is safe. This adds to the grace period.
safeStopSeconds: 3600

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

extraEnv: []
# For example a Secret with the credentials of `storage.urls`, mounted at /etc/copyset/ceph.
extraVolumes: []
extraVolumeMounts: []
