# Values for a new release of HashiCorp's chart: three servers with ACLs, TLS and gossip encryption.
# Do not upgrade a release of Consul with them: servers of both programs cannot share a datacenter.
global:
  name: consul
  # Replace it by the image that you have pushed. The chart's jobs keep HashiCorp's consul-k8s-control-plane.
  image: registry.example/quorate:0.9.0
  gossipEncryption:
    autoGenerate: true
  tls:
    enabled: true
  acls:
    manageSystemACLs: true

server:
  replicas: 3
  # Consul's default. Ours, 1, leaves little time to a pod that the chart limits to a tenth of a core.
  extraConfig: |
    {"performance": {"raft_multiplier": 5}}

# The service mesh is not supported, and the chart enables it by default.
connectInject:
  enabled: false

# true registers Kubernetes' services in the catalog, and the other way round.
syncCatalog:
  enabled: false
