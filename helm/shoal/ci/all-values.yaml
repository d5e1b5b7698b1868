# Every branch of the templates, for make helm-check.
replicaCount: 5
shardReplicas: 5
repairAfter: 30m
image: {repository: example.org/shoal, tag: v1, pullPolicy: Always}
imagePullSecrets: [{name: pull}]
fullnameOverride: broker
commonLabels: {team: telemetry}
commonAnnotations: {a: b}
nodes: {existingSecret: node-certificates, gossipSecret: gossip-key, wildcards: true, security: speak}
auth: {existingSecret: users, acl: true}
configFile: {http-protect-metrics: true, limits: {client: {publish-rate: 100}}, listeners: [{name: factory, addr: "0.0.0.0:8885", allow-anonymous: true}]}
httpAPI: {existingSecret: api-token}
backup: {schedule: "30 2 * * *", existingClaim: backups, keep: 3, histories: false}
bootstrapExpect: 3
autoscaling: {enabled: true, minReplicas: 5, maxReplicas: 7, connectionsPerNode: 1000000}
config: {max-queued-messages: 1000000, max-queued-bytes: 1GiB, queue-overflow: reject, shared-strategy: local}
extraArgs: [--log-level=debug]
listeners: {mqtt: {enabled: true, nodePort: 31883}, ws: {enabled: true, port: 80}, wss: {enabled: true, port: 443}}
tls: {existingSecret: broker-certificate, clientCert: request, clientCASecret: devices-ca}
service: {type: LoadBalancer, annotations: {a: b}, externalTrafficPolicy: Local, loadBalancerSourceRanges: [10.0.0.0/8], nodePorts: {factory: 30885}, spec: {loadBalancerClass: internal}}
ingress: {enabled: true, className: nginx, annotations: {a: b}, hosts: [mqtt.example.org], tls: [{hosts: [mqtt.example.org], secretName: t}]}
gateway: {parentRefs: [{name: public}], hostnames: [mqtt.example.org]}
podDisruptionBudget: {minAvailable: 4}
persistence: {enabled: false}
serviceAccount: {create: false, name: other}
podAnnotations: {a: b}
podLabels: {c: d}
resources: {requests: {cpu: 500m, memory: 256Mi}}
fencingAgent: {resources: {limits: {memory: 64Mi}}}
nodeSelector: {disk: fast}
tolerations: [{key: dedicated, operator: Exists}]
affinity: {podAntiAffinity: {}}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]
priorityClassName: high
lifecycle: {preStop: {sleep: {seconds: 5}}}
upgradeCheck: {admissionPolicy: true, ignoreSecret: hash-0123456789}
scaleDown: {enabled: true, timeoutSeconds: 3600}
jobs: {resources: {limits: {memory: 1Gi}}, podLabels: {g: h}, podAnnotations: {i: j}, nodeSelector: {pool: jobs}, tolerations: [{key: jobs, operator: Exists}], affinity: {podAffinity: {}}, priorityClassName: low}
metrics: {serviceMonitor: {enabled: true, labels: {e: f}}, prometheusRule: {enabled: true}, dashboard: {enabled: true}, readings: {enabled: true, existingSecret: read-token, exclude: ["plant/+/status"], groupLevel: 2, maxAgeSeconds: 600, limits: [{field: temp, min: 0, max: 80, topicRegex: "plant/oven-.*"}]}}
networkPolicy: {enabled: true, meshPorts: [15008], egress: [{to: [{podSelector: {matchLabels: {app: postgres}}}], ports: [{port: 5432}]}]}
connectors: [{name: history, topics: ["plant/#"], max-queued-messages: 5000000, postgres: {url-file: /etc/shoal/connectors/postgres-app/uri, table: readings}}]
connectorSecrets: [postgres-app]
histories: [{name: plant, topics: ["plant/#"], max-age: 7d, max-bytes: 5GiB}]
definitions: {name: plant, histories: [{name: lines, topics: ["lines/#"]}], limits: {users: {app: {client: {max-queued-messages: 5000000}}}}}
apply: {files: {more.yaml: "name: plant"}, env: [{name: ARCHIVE_URL, valueFrom: {secretKeyRef: {name: postgres-app, key: uri}}}], prune: true, force: true, takeOver: true, noCheck: true, timeoutSeconds: 900}
initContainers: [{name: first, image: busybox}]
sidecars: [{name: second, image: busybox}]
extraEnvFrom: [{secretRef: {name: more}}]
extraObjects: [{apiVersion: v1, kind: ConfigMap, metadata: {name: "{{ .Release.Name }}-more"}}]
extraEnv: [{name: GOMEMLIMIT, value: 1GiB}]
extraVolumes: [{name: x, emptyDir: {}}]
extraVolumeMounts: [{name: x, mountPath: /x}]
