# Three peers of one group on Kubernetes; docs/deploying.md says how to begin: the fleet's root and the first peer's id come first.
apiVersion: v1
kind: ConfigMap
metadata:
  name: upstart-peer
data:
  peer.yaml: |
    # Not the volume itself, whose rights are the cluster's affair: a directory that the peer makes there for itself alone.
    data: /var/lib/upstart-peer/data
    root: /etc/upstart-peer/root.json
    listen: [/ip4/0.0.0.0/tcp/4001]
    # Of the first peer, by its name, which stays: /dns4/upstart-peer-0.upstart-peer/tcp/4001/p2p/ID
    bootstrap: []
    group: shop
    # The container is what confines the code of upgrades, together with the peer.
    sandbox: none
    # For the probes and for Prometheus. Whoever reaches it reads the status: see the NetworkPolicy.
    http: 0.0.0.0:7070
---
# A name for each pod, also before it is ready: peers find each other by it.
apiVersion: v1
kind: Service
metadata:
  name: upstart-peer
  labels: { app: upstart-peer }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: upstart-peer }
  ports:
    - { name: peer, port: 4001 }
    - { name: http, port: 7070 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: upstart-peer
  labels: { app: upstart-peer }
spec:
  serviceName: upstart-peer
  replicas: 1
  # Pods start at once: a peer is ready when it has joined, which it does through others that may not be ready either.
  podManagementPolicy: Parallel
  # A new image goes to one pod after another, each only when the one before serves.
  minReadySeconds: 10
  selector:
    matchLabels: { app: upstart-peer }
  template:
    metadata:
      labels: { app: upstart-peer }
    spec:
      # A peer stops within five seconds of SIGTERM, plus the time that its servers take. Keep this at least 15 s above every "stop.within".
      terminationGracePeriodSeconds: 315
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Else every start would open the peer's directory to the group, and the peer would refuse it.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: upstart-peer }
      containers:
        - name: peer
          image: upstart-peer
          args: [--config, /etc/upstart-peer/peer.yaml]
          ports:
            - { name: peer, containerPort: 4001 }
            - { name: http, containerPort: 7070 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # Only the readiness probe may ask /readyz: no member of a cluster is ready before a quorum runs.
          # After a crash an object may have much to look through.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: data, mountPath: /var/lib/upstart-peer }
            - { name: configuration, mountPath: /etc/upstart-peer }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: configuration
          projected:
            sources:
              - configMap: { name: upstart-peer }
              - configMap: { name: upstart-root }
        - name: tmp
          emptyDir: {}
  # Key, log and state of a peer: they are its identity, and outlive every pod.
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
# Nodes are emptied one replica at a time, as upgrades take them.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: upstart-peer
spec:
  maxUnavailable: 1
  # Without a quorum no pod is ready, and no node could ever be drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app: upstart-peer }
---
# In an open fleet whoever reaches a peer may call it. Add here who else may: callers to 4001, Prometheus to 7070.
# Add the ports of your servers, too. Members that cannot reach each other never become ready.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: upstart-peer
spec:
  podSelector:
    matchLabels: { app: upstart-peer }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app: upstart-peer }
      ports:
        - { port: 4001 }
