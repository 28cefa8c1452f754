apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lastmile
  labels:
    app.kubernetes.io/name: lastmile
spec:
  # Only a cluster's overlay raises this. Without a database, each replica would have its own keys, freezes, limits and
  # audit log, all under the same origin.
  replicas: 1
  serviceName: lastmile-pods
  # With OrderedReady, an update cannot replace a pod that never becomes ready, even if the update would fix it.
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
      # The broker forces its own exit 30 s after its longest hang_limit, which is at most 10 min.
      terminationGracePeriodSeconds: 660
      securityContext:
        # Start as root, so that each process can drop to its own user. Do not set fsGroup: it would give a group
        # access to the PINs and the state.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        - name: prepare
          image: lastmile
          env:
            # Space-separated token names from lastmile.yaml.
            - { name: TOKENS, value: a }
          command:
            - sh
            - -euc
            - |
              if [ -e /var/lib/lastmile/broker/state ]; then
                echo 'this volume holds the data of a broker that ran without root: see docs/guides/run-without-root.md' >&2
                exit 1
              fi
              # With fsGroup, the kubelet opens every file to the group and sets the setgid bit of every directory.
              # Undo that, the root last, so that an interrupted run is repeated.
              if [ -g /var/lib/lastmile ]; then
                find /var/lib/lastmile -mindepth 1 -maxdepth 1 ! -type l -exec chmod -R g=o,g-s {} +
              fi
              # Some provisioners create world-writable volumes.
              chmod 0711 /var/lib/lastmile
              chmod g-s /var/lib/lastmile
              # Secret files belong to root, but a module runs as its worker's user, so give each worker a private
              # copy.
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
            capabilities: { drop: [ALL], add: [CHOWN, DAC_OVERRIDE, FOWNER] }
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
          # Keeps accepting connections until every node has removed the pod from the Service.
          lifecycle:
            preStop:
              exec: { command: [sleep, "10"] }
          # Probes use `listen.metrics`. The kubelet has no client certificate, so a gRPC probe would fail mTLS.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            # Waits only for the listener, which opens early in startup and keeps responding while a large audit log
            # loads.
            failureThreshold: 300
            terminationGracePeriodSeconds: 25
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 4
            # A hung broker ignores SIGTERM, so do not wait for the pod's grace period.
            terminationGracePeriodSeconds: 25
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN, DAC_OVERRIDE, KILL, SETGID, SETUID] }
          # Sized for one token. Each additional token or gateway adds a process of about 100 MiB.
          resources:
            requests: { cpu: 500m, memory: 1Gi }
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
        # Use projected and in-memory volumes, which have the sticky bit. A plain configMap or emptyDir volume has mode
        # 0777, which the production profile rejects.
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
  # Holds the state and the audit log. The claim outlives the pod and the StatefulSet.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
