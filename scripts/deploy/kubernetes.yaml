# Runs three peers of one group on Kubernetes. You first need the fleet's root and the first peer's id; see docs/tasks/installing.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: upstart-peer
data:
  peer.yaml: |
    # The peer creates a private directory inside the volume, because the cluster controls the permissions of the volume itself.
    data: /var/lib/upstart-peer/data
    root: /etc/upstart-peer/root.json
    listen: [/ip4/0.0.0.0/tcp/4001]
    # Add the first peer's address, using its stable DNS name: /dns4/upstart-peer-0.upstart-peer/tcp/4001/p2p/ID
    bootstrap: []
    group: shop
    # There is no separate sandbox. The container confines both the peer and upgrade code.
    sandbox: none
    # For the probes and for Prometheus. Anyone who can reach this port can read the status, so see the NetworkPolicy below.
    http: 0.0.0.0:7070
---
# Gives each pod a DNS name, even before the pod is ready. Peers use these names to find each other.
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
  # Pods start in parallel. A peer is ready only once it has joined, and it joins through peers that may not be ready yet.
  podManagementPolicy: Parallel
  # A new image is rolled out one pod at a time, and only after the previous pod is serving.
  minReadySeconds: 10
  selector:
    matchLabels: { app: upstart-peer }
  template:
    metadata:
      labels: { app: upstart-peer }
    spec:
      # A peer stops within five seconds of SIGTERM, plus the time that its applications and servers take. Keep this at least 15 s
      # above every "stopsWithin" and "stop.within".
      terminationGracePeriodSeconds: 315
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Otherwise every start would give the group access to the peer's directory, and the peer would refuse to use it.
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
          # Only the readiness probe may use /readyz, because no member of a cluster is ready until a quorum is running.
          # The startup probe is generous, because an object may need a long time to recover after a crash.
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
  # The volume holds the peer's key, upgrade log and state. These form the peer's identity, and must outlive any pod.
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
# Draining nodes evicts one replica at a time, just as upgrades stop one replica at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: upstart-peer
spec:
  maxUnavailable: 1
  # Without a quorum no pod is ready, so without this policy no node could ever be drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app: upstart-peer }
---
# In an open fleet, anyone who can reach a peer can call it. Allow your callers on port 4001, and Prometheus on port 7070.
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
