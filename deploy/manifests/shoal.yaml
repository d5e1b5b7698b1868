# Shoal without helm: three nodes in the namespace default, made from helm/shoal by
# go test ./cmd/shoal -run Manifest -update
# Push the image (deploy/Dockerfile) to a registry of yours, and name it here in place of shoal:0.10.0-dev. Then:
# kubectl apply -n default -f deploy/manifests/shoal.yaml
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shoal
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: shoal
      app.kubernetes.io/instance: "shoal"
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 8883}
        - {port: http}
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: shoal
              app.kubernetes.io/instance: "shoal"
      ports:
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
        - {port: rpc}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: shoal
      app.kubernetes.io/instance: "shoal"
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shoal-secrets
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shoal-secrets
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, update]
    resourceNames: ["shoal-nodes","shoal-tls","shoal-users"]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shoal-secrets
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: shoal-secrets}
subjects: [{kind: ServiceAccount, name: shoal-secrets, namespace: "default"}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shoal-secrets
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: shoal-secrets
      app.kubernetes.io/instance: "shoal"
  policyTypes: [Egress]
  egress:
    # The address and the port of the API server differ among clusters. OpenShift's DNS has port 5353.
    - ports: [{protocol: TCP}, {protocol: UDP, port: 53}, {protocol: UDP, port: 5353}]
---
apiVersion: batch/v1
kind: Job
metadata:
  # Another pod wants another job: what is in one cannot change.
  name: shoal-secrets-20e47154
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
spec:
  backoffLimit: 20
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: shoal
        app.kubernetes.io/name: shoal-secrets
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      automountServiceAccountToken: true
      containers:
        - args:
            - kubernetes-secrets
            - --nodes=shoal-nodes
            - --node-hosts=shoal-0.shoal-headless.default.svc
            - --node-hosts=shoal-1.shoal-headless.default.svc
            - --node-hosts=shoal-2.shoal-headless.default.svc
            - --node-hosts=shoal-3.shoal-headless.default.svc
            - --node-hosts=shoal-4.shoal-headless.default.svc
            - --node-hosts=shoal-5.shoal-headless.default.svc
            - --node-hosts=shoal-6.shoal-headless.default.svc
            - --node-hosts=shoal-7.shoal-headless.default.svc
            - --node-hosts=shoal-8.shoal-headless.default.svc
            - --node-hosts=shoal-9.shoal-headless.default.svc
            - --node-hosts=shoal-10.shoal-headless.default.svc
            - --node-hosts=shoal-11.shoal-headless.default.svc
            - --node-hosts=shoal-12.shoal-headless.default.svc
            - --node-hosts=shoal-13.shoal-headless.default.svc
            - --node-hosts=shoal-14.shoal-headless.default.svc
            - --node-hosts=shoal-15.shoal-headless.default.svc
            - --node-hosts=shoal-16.shoal-headless.default.svc
            - --node-hosts=shoal-17.shoal-headless.default.svc
            - --node-hosts=shoal-18.shoal-headless.default.svc
            - --node-hosts=shoal-19.shoal-headless.default.svc
            - --node-hosts=shoal-20.shoal-headless.default.svc
            - --node-hosts=shoal-21.shoal-headless.default.svc
            - --node-hosts=shoal-22.shoal-headless.default.svc
            - --node-hosts=shoal-23.shoal-headless.default.svc
            - --node-hosts=shoal-24.shoal-headless.default.svc
            - --node-hosts=shoal-25.shoal-headless.default.svc
            - --node-hosts=shoal-26.shoal-headless.default.svc
            - --node-hosts=shoal-27.shoal-headless.default.svc
            - --node-hosts=shoal-28.shoal-headless.default.svc
            - --node-hosts=shoal-29.shoal-headless.default.svc
            - --node-hosts=shoal-30.shoal-headless.default.svc
            - --node-hosts=shoal-31.shoal-headless.default.svc
            - --clients=shoal-tls
            - --client-hosts=shoal
            - --client-hosts=shoal.default
            - --client-hosts=shoal.default.svc
            - --client-hosts=shoal.default.svc.cluster.local
            - --client-hosts=localhost
            - --client-hosts=127.0.0.1
            - --users=shoal-users
            - --user=shoal
          image: shoal:0.10.0-dev
          imagePullPolicy: IfNotPresent
          name: secrets
          resources:
            limits:
              cpu: 500m
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
                - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - mountPath: /tmp
              name: tmp
      enableServiceLinks: false
      restartPolicy: OnFailure
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: shoal-secrets
      volumes:
        - emptyDir:
            medium: Memory
          name: tmp
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: shoal-secrets
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
spec:
  schedule: "17 3 1 * *"
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      template:
        metadata:
          labels:
            app.kubernetes.io/instance: shoal
            app.kubernetes.io/name: shoal-secrets
            sidecar.istio.io/inject: "false"
          annotations:
            linkerd.io/inject: disabled
        spec:
          automountServiceAccountToken: true
          containers:
            - args:
                - kubernetes-secrets
                - --nodes=shoal-nodes
                - --node-hosts=shoal-0.shoal-headless.default.svc
                - --node-hosts=shoal-1.shoal-headless.default.svc
                - --node-hosts=shoal-2.shoal-headless.default.svc
                - --node-hosts=shoal-3.shoal-headless.default.svc
                - --node-hosts=shoal-4.shoal-headless.default.svc
                - --node-hosts=shoal-5.shoal-headless.default.svc
                - --node-hosts=shoal-6.shoal-headless.default.svc
                - --node-hosts=shoal-7.shoal-headless.default.svc
                - --node-hosts=shoal-8.shoal-headless.default.svc
                - --node-hosts=shoal-9.shoal-headless.default.svc
                - --node-hosts=shoal-10.shoal-headless.default.svc
                - --node-hosts=shoal-11.shoal-headless.default.svc
                - --node-hosts=shoal-12.shoal-headless.default.svc
                - --node-hosts=shoal-13.shoal-headless.default.svc
                - --node-hosts=shoal-14.shoal-headless.default.svc
                - --node-hosts=shoal-15.shoal-headless.default.svc
                - --node-hosts=shoal-16.shoal-headless.default.svc
                - --node-hosts=shoal-17.shoal-headless.default.svc
                - --node-hosts=shoal-18.shoal-headless.default.svc
                - --node-hosts=shoal-19.shoal-headless.default.svc
                - --node-hosts=shoal-20.shoal-headless.default.svc
                - --node-hosts=shoal-21.shoal-headless.default.svc
                - --node-hosts=shoal-22.shoal-headless.default.svc
                - --node-hosts=shoal-23.shoal-headless.default.svc
                - --node-hosts=shoal-24.shoal-headless.default.svc
                - --node-hosts=shoal-25.shoal-headless.default.svc
                - --node-hosts=shoal-26.shoal-headless.default.svc
                - --node-hosts=shoal-27.shoal-headless.default.svc
                - --node-hosts=shoal-28.shoal-headless.default.svc
                - --node-hosts=shoal-29.shoal-headless.default.svc
                - --node-hosts=shoal-30.shoal-headless.default.svc
                - --node-hosts=shoal-31.shoal-headless.default.svc
                - --clients=shoal-tls
                - --client-hosts=shoal
                - --client-hosts=shoal.default
                - --client-hosts=shoal.default.svc
                - --client-hosts=shoal.default.svc.cluster.local
                - --client-hosts=localhost
                - --client-hosts=127.0.0.1
                - --users=shoal-users
                - --user=shoal
              image: shoal:0.10.0-dev
              imagePullPolicy: IfNotPresent
              name: secrets
              resources:
                limits:
                  cpu: 500m
                  memory: 512Mi
                requests:
                  cpu: 50m
                  memory: 64Mi
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                    - ALL
                readOnlyRootFilesystem: true
              terminationMessagePolicy: FallbackToLogsOnError
              volumeMounts:
                - mountPath: /tmp
                  name: tmp
          enableServiceLinks: false
          restartPolicy: OnFailure
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          serviceAccountName: shoal-secrets
          volumes:
            - emptyDir:
                medium: Memory
              name: tmp
---
# For clients: ready nodes only.
apiVersion: v1
kind: Service
metadata:
  name: shoal
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: shoal
    app.kubernetes.io/instance: "shoal"
  ports:
    - name: mqtts
      port: 8883
      targetPort: mqtts
---
# For the nodes: they must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: shoal-headless
  namespace: "default"
  labels:
    app.kubernetes.io/component: headless
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: shoal
    app.kubernetes.io/instance: "shoal"
  ports:
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: rpc, port: 7947}
    - {name: http, port: 18083}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shoal
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    helm.sh/chart: shoal-0.10.0-dev
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal
  namespace: "default"
  labels:
    app.kubernetes.io/instance: shoal
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: shoal
    app.kubernetes.io/version: 0.10.0-dev
    checksum/pods: 3d1e193115ca578a
    helm.sh/chart: shoal-0.10.0-dev
spec:
  serviceName: shoal-headless
  replicas: 3
  # Parallel: no node can be ready before a quorum runs.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: shoal
      app.kubernetes.io/instance: "shoal"
  template:
    metadata:
      # Not the chart's version: a new chart alone must not restart nodes.
      labels:
        app.kubernetes.io/name: shoal
        app.kubernetes.io/instance: "shoal"
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: run
        kubectl.kubernetes.io/default-container: shoal
    spec:
      serviceAccountName: "shoal"
      automountServiceAccountToken: false
      # Variables that announce services would look like configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: shoal
          image: "shoal:0.10.0-dev"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
                - ALL
            readOnlyRootFilesystem: true
          args:
            - serve
            - --node-id=$(POD_NAME)
            - --data-dir=/data
            - --mqtt-addr=off
            - --mqtts-addr=0.0.0.0:8883
            - --ws-addr=off
            - --wss-addr=off
            - --tls-cert=/etc/shoal/clients/tls.crt
            - --tls-key=/etc/shoal/clients/tls.key
            - --password-file=/etc/shoal/users/passwords
            - --http-addr=0.0.0.0:18083
            - --gossip-addr=0.0.0.0:7946
            - --rpc-addr=0.0.0.0:7947
            - --advertise-host=$(POD_NAME).shoal-headless.default.svc
            - --host=$(HOST)
            - --zone=$(ZONE)
            - --drain-delay=5s
            - --join=shoal-headless.default.svc:7946
            - --bootstrap-expect=3
            - --shards=6
            - --log-level=info
            - --log-format=json
            - --cluster-ca=/etc/shoal/nodes/ca.crt
            - --cluster-cert=/etc/shoal/nodes/tls.crt
            - --cluster-key=/etc/shoal/nodes/tls.key
            - --gossip-key-file=/etc/shoal/nodes/gossip.key
            - --secrets-key-file=/etc/shoal/nodes/secrets.key
            - --cluster-security=require
            - --fencing-socket=/run/shoal/fencing
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Replicas of a shard are on different machines and in different zones. Pods
            # have the label since Kubernetes 1.35, and where something else sets it.
            - name: HOST
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          ports:
            - {name: mqtts, containerPort: 8883}
            - {name: http, containerPort: 18083}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: rpc, containerPort: 7947}
          startupProbe:
            httpGet: {path: /startupz, port: http}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 1800
          # Only a process that cannot go on is restarted: one that waits for a
          # quorum comes back by itself. One that hangs hands nothing over: it is
          # killed after 5 s.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 5
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: run, mountPath: /run/shoal}
            - {name: nodes, mountPath: /etc/shoal/nodes, readOnly: true}
            - {name: clients, mountPath: /etc/shoal/clients, readOnly: true}
            - {name: users, mountPath: /etc/shoal/users, readOnly: true}
        - name: fencing-agent
          image: "shoal:0.10.0-dev"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
                - ALL
            readOnlyRootFilesystem: true
          args: [fencing-agent, --fencing-socket=/run/shoal/fencing, --log-format=json]
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
          volumeMounts:
            - {name: run, mountPath: /run/shoal}
            - {name: nodes, mountPath: /etc/shoal/nodes, readOnly: true}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: shoal
                    app.kubernetes.io/instance: "shoal"
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: shoal
                    app.kubernetes.io/instance: "shoal"
      volumes:
        - name: run
          emptyDir: {}
        # Without the key of the authority, which signs nodes.
        - name: nodes
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: "shoal-nodes"
                  items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              - secret:
                  name: "shoal-nodes"
                  items: [{key: gossip.key, path: gossip.key}]
              - secret:
                  name: "shoal-nodes"
                  items: [{key: secrets.key, path: secrets.key}]
                  optional: true
        - name: clients
          secret:
            secretName: "shoal-tls"
            defaultMode: 0440
            items:
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
        - name: users
          secret:
            secretName: "shoal-users"
            defaultMode: 0440
            items:
              - {key: passwords, path: passwords}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: shoal
          app.kubernetes.io/instance: "shoal"
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 10Gi
