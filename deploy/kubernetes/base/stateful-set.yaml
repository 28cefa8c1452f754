apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lastmile
  labels:
    app.kubernetes.io/name: lastmile
spec:
  # Only the `cluster` overlay may raise it. Without a database, replicas share no state: each would have its own keys, freezes, limits and log, under one origin.
  replicas: 1
  serviceName: lastmile-pods
  # With OrderedReady, a pod that never gets ready is not replaced by the update that mends it.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: lastmile
  template:
    metadata:
      labels:
        app.kubernetes.io/name: lastmile
      annotations:
        kubectl.kubernetes.io/default-container: lastmile
    spec:
      serviceAccountName: lastmile
      enableServiceLinks: false
      # The broker ends itself 30 s after its longest hang_limit, which is 10 min at most.
      terminationGracePeriodSeconds: 660
      securityContext:
        # Root, so that each process can drop to a user of its own. No fsGroup: it would open PINs and state to a group.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        - name: prepare
          image: lastmile
          env:
            # The names of the tokens in lastmile.yaml, with spaces between them.
            - { name: TOKENS, value: a }
          command:
            - sh
            - -euc
            - |
              # Some provisioners make a volume that everybody can write to.
              chmod 0711 /var/lib/lastmile
              # A Secret's files are root's, and a module reads them as its worker: each worker gets a copy that is its alone.
              user=64010
              for token in $TOKENS; do
                rm -rf "/run/hsm/$token"
                mkdir -m 0700 "/run/hsm/$token"
                cp -RL /run/hsm-client/..data/. "/run/hsm/$token"
                chown -R "$user:$user" "/run/hsm/$token"
                user=$((user + 1))
              done
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN, DAC_OVERRIDE] }
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 64Mi }
          volumeMounts:
            - { name: data, mountPath: /var/lib/lastmile }
            - { name: hsm-client, mountPath: /run/hsm-client, readOnly: true }
            - { name: hsm, mountPath: /run/hsm }
      containers:
        - name: lastmile
          image: lastmile
          args: [serve, --config, /etc/lastmile/lastmile.yaml]
          ports:
            - { name: workloads, containerPort: 7443 }
            - { name: metrics, containerPort: 9464 }
          # The kubelet has no client certificate, so its gRPC probe cannot pass mTLS. It asks `listen.metrics`.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            # Until the listener answers, which is early in a start. It goes on answering while a long log is read.
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN, DAC_OVERRIDE, KILL, SETGID, SETUID] }
          # For one token. Each further token, and each further gateway, is a process of about 100 MiB.
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 2Gi }
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: data, mountPath: /var/lib/lastmile }
            - { name: configuration, mountPath: /etc/lastmile, readOnly: true }
            - { name: pins, mountPath: /run/pins, readOnly: true }
            - { name: hsm, mountPath: /run/hsm }
            - { name: spiffe-workload-api, mountPath: /run/spiffe, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        # Projected, and in memory: those have the sticky bit. A plain configMap or emptyDir volume has mode 0777, which production refuses.
        - name: configuration
          projected:
            sources:
              - configMap: { name: lastmile }
        - name: pins
          secret: { secretName: lastmile-pins, defaultMode: 256 } # 0400
        - name: hsm-client
          secret: { secretName: lastmile-hsm-client, defaultMode: 256, optional: true }
        - name: hsm
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 64Mi }
        - name: spiffe-workload-api
          csi: { driver: csi.spiffe.io, readOnly: true }
  # State and log. The claim outlives the pod and the StatefulSet.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
