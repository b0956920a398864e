# NATS, the bucket and Postgres are not part of this chart. See docs/operations/containers.md.

# One server with a volume, in place of a cluster. It needs only TIDINGS_DATABASE_URL in `secretEnv`,
# and ignores `bus.url` and `documents`. An empty `config` then means files/standalone.toml.
standalone:
  enabled: false
  storage: 1Gi
  # The default is that of the Kubernetes cluster.
  storageClass: ""

# At most 1 applies with `standalone`.
replicaCount: 3

# Build the image from deploy/Containerfile, and push it to your registry.
image:
  repository: tidings
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A node starts only if NATS syncs every write. In `config`, set `bus.monitor_urls` so that it can
# verify that, or else `bus.assume_sync_always`.
bus:
  # Without credentials. To use a password or a token, set TIDINGS_BUS_URL in `secretEnv`.
  url: nats://nats:4222
  # Releases with the same name on the same NATS form one cluster. The default is NAMESPACE-FULLNAME.
  name: ""
  # A Secret with the key `nats.creds`.
  credsSecret: ""

documents:
  # A bucket of your own, or "" for a cluster without documents.
  store: s3://tidings/documents

# tidings.toml: channels, queries, mutations, limits and any other settings. The chart sets the
# listeners, the data directory and the keys above in the environment, which takes precedence.
# Load a file with `--set-file config=tidings.toml`. It is stored in a ConfigMap: no secrets.
config: ""

# Variables, such as AWS_REGION or TIDINGS_SERVE_TRUSTED_PROXIES.
env: {}

# Variables from existing Secrets, for example:
#   TIDINGS_DATABASE_URL: {name: app-database, key: url}
#   TIDINGS_AUTH_JWT_SECRET: {name: app-auth, key: jwt-secret}
#   AWS_SECRET_ACCESS_KEY: {name: bucket, key: secret-access-key}
secretEnv: {}

# A Secret with the keys `tokens.toml` and `protected.toml`. Changes apply without a restart.
tokensSecret: ""

# A kubernetes.io/tls Secret for the Mark listener, and for HTTP if `serve.tls` is on. Renewals apply
# without a restart. Without it, every pod generates a certificate of its own.
tlsSecret: ""

service:
  type: ClusterIP
  annotations: {}
  httpPort: 80
  # The Mark protocol (QUIC over UDP), or 0 for none. It needs `tlsSecret`.
  markPort: 0
  # The hold proxy, or 0 for none. It needs `proxy.to` in `config`.
  proxyPort: 0

networkPolicy:
  enabled: true
  # Who may connect to the Service's ports, as NetworkPolicy peers. Empty allows everyone.
  clients: []
  # Who may read /metrics, which has no authentication. The default is the release's namespace.
  monitoring:
    - podSelector: {}

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

termination:
  # The wait before the drain, in which load balancers stop sending new connections.
  delaySeconds: 5
  # The time allowed for the drain, which takes up to 30 seconds with the default limits.
  drainSeconds: 45

# A PodMonitor and the rules of files/alerts.yaml. They need the Prometheus Operator.
prometheus:
  enabled: false
  labels: {}

serviceAccount:
  # For example, the role that gives access to the bucket.
  annotations: {}

# The server derives its connection limits from the memory limit.
resources:
  requests:
    cpu: "1"
    memory: 1Gi
  limits:
    memory: 1Gi

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
extraVolumes: []
extraVolumeMounts: []
