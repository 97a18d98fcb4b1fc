# See docs/operations/kubernetes.md. A change takes effect when deploy/kubernetes/rollout.sh replaces the pods.

image:
  repository: kvorum
  tag: local
  # Default: that of Kubernetes.
  pullPolicy: ''
  # Names of Secrets.
  pullSecrets: []

# The prefix of all names. Default: the release's name, followed by "-kvorum" unless it contains that word.
# If your own chart depends on this one under several aliases, set it in each, and before you rename or replace an alias.
# The name selects the volumes, so a copy that has data needs the name of its StatefulSet, whose annotation kvorum/alias
# names the copy. Rendering fails if two copies lack a name, unless helm upgrade can tell them apart by their StatefulSets.
fullnameOverride: ''

# Voters in each shard: 1, 3, 5, 7 or 9.
nodes: 3
# The shards are named main, s2, s3 and so on.
shards: 1

# For each node. About half of the memory is for data.
memory: 1Gi
cpu: 250m
# Set it only if a quota demands it: a throttled leader misses heartbeats.
cpuLimit: ''
# Kubernetes does not let you change these in an existing StatefulSet.
# To enlarge the volumes later, resize their claims and leave these values unchanged.
storage:
  # At least three times the memory plus 1Gi.
  size: 10Gi
  # Default: the default storage class.
  className: ''

placement:
  # A shard's pods are spread over at least this many machines, or wait until they can be.
  # With fewer than 3, one machine may host a majority.
  minMachines: 3
  # The same for zones. With 1, pods are spread over zones where possible. With 3, no zone hosts a majority.
  minZones: 1
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ''

secrets:
  # A Secret with the keys cluster-secret and password. Default: the prefix of all names.
  name: ''
  # Set both to have the chart create that Secret. Helm stores values in the release's history.
  clusterSecret: ''
  password: ''

# Close a client's connection instead of replying -UNKNOWN, as applications written for one Redis server expect.
standalone: false

sentinel:
  # Serve Sentinel clients on port 26379. Followers then report themselves as replicas, unless standalone is set.
  enabled: false
  # The master name.
  name: mymaster
  # The key of the Secret with the password of that port, such as password. Default: Sentinel clients log in as users.
  # For clients that cannot, set settings.sentinel-open.
  passwordKey: ''

tls:
  # A Secret with the keys tls.crt, tls.key and ca.crt. Turns TLS on. The certificate must include:
  # - 127.0.0.1, and the names that clients use
  # - *.kvorum-nodes.<namespace>.svc
  # - kvorum-0.kvorum-nodes and so on for each pod, because *.kvorum-nodes matches nothing
  # - the corresponding names for kvorum-s2 and further shards
  secret: ''
  # Also accept plain connections, while a running cluster changes to TLS. Set it together with the Secret.
  allowPlain: false

backup:
  # To survive the loss of the Kubernetes cluster, set either s3://bucket/prefix, with a role for serviceAccountName
  # or a Secret with the AWS_* variables,
  to: ''
  secret: ''
  # or a PersistentVolumeClaim that all pods can write to (ReadWriteMany).
  claim: ''
  # Without either, each pod writes its backups to one of its volumes:
  # - own: to a second one, which Kubernetes lets only a new StatefulSet have
  # - data: to that of the data, which always gets the space that it needs
  # - auto: own if Helm sees that the StatefulSet is new or has that volume; otherwise data, as with helm template
  # - none: no scheduled backups
  volume: auto
  # Of the second volume. It can't be changed either. Default: storage.size.
  size: ''
  every: 1h
  keep: 24

# Further flags of kvorum serve, such as { heartbeat: 200, follower-reads: true }.
settings: {}

# For the Services that clients connect to, except that of Sentinel clients.
service:
  type: ClusterIP
  annotations: {}
  # Whether they include the port of the HTTP API and the console, which the nodes also use among themselves.
  # Default: only for the type ClusterIP.
  # http: true
  # The networks that a LoadBalancer admits, such as [10.0.0.0/8]. Default: all.
  sourceRanges: []

# Admits only the chart's own pods, and the sources in these lists, which have the format of an ingress rule's "from".
networkPolicy:
  enabled: false
  # Default: the pods of the same namespace.
  redisFrom: [{ podSelector: {} }]
  # Include Prometheus.
  httpFrom: []

# For the Prometheus Operator: a PodMonitor with the labels that kvorum's alerts need.
podMonitor:
  enabled: false
  labels: {}
  # Further fields of the endpoint. It needs basicAuth with the login of a user; with TLS, also tlsConfig with the CA and a serverName.
  # basicAuth: { username: { name: prometheus, key: user }, password: { name: prometheus, key: password } }
  endpoint: {}

# An existing service account, such as one whose role may write to backup.to.
serviceAccountName: ''
# Leave the user and group ids to OpenShift, which assigns them by namespace and rejects fixed ones.
openshift: false
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The name of a pod, such as kvorum-0. Stops ALL nodes, and mounts that pod's volume in a maintenance pod.
maintenance: ''
