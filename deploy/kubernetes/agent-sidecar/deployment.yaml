# Runs nginx with the agent as a sidecar (Kubernetes 1.29 or later). See docs/guides/agent.md for what you supply.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 2
  selector:
    matchLabels: { app.kubernetes.io/name: web }
  template:
    metadata:
      labels: { app.kubernetes.io/name: web }
    spec:
      # Lets the reload command signal nginx. Both containers are one workload, and can read each other's files.
      shareProcessNamespace: true
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        - name: agent
          image: registry.example.org/lastmile-agent:0.10.0
          restartPolicy: Always
          command:
            - sh
            - -ec
            - |
              rm -f /run/web/pkcs11.sock
              cat /proc/sys/kernel/random/uuid > /run/web/agent-id
              exec lastmile-agent pkcs11 --config /etc/web/agent.yaml --socket /run/web/pkcs11.sock \
                --certificates /etc/certificates --current /run/web/current \
                --reload-command 'read -r pid < /run/web/nginx.pid && kill -HUP "$pid"'
          env:
            - { name: SPIFFE_ENDPOINT_SOCKET, value: "unix:///run/spiffe/spire-agent.sock" }
          startupProbe:
            exec: { command: [test, -S, /run/web/pkcs11.sock] }
            periodSeconds: 1
            failureThreshold: 60
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: run, mountPath: /run/web }
            - { name: config, mountPath: /etc/web, readOnly: true }
            - { name: certificates, mountPath: /etc/certificates, readOnly: true }
            - { name: spiffe, mountPath: /run/spiffe, readOnly: true }
      containers:
        - name: nginx
          image: registry.example.org/nginx-pkcs11:1
          command:
            - sh
            - -ec
            - |
              cp /run/web/agent-id /run/web/agent-id-at-start
              exec nginx -p /run/web -c /etc/web/nginx.conf -e stderr -g 'daemon off; pid nginx.pid;'
          env:
            - { name: P11_KIT_SERVER_ADDRESS, value: "unix:path=/run/web/pkcs11.sock" }
            - { name: PKCS11_MODULE_PATH, value: /usr/lib/x86_64-linux-gnu/pkcs11/p11-kit-client.so }
            - { name: OPENSSL_CONF, value: /etc/web/engine.cnf }
          ports:
            - { name: https, containerPort: 8443 }
          # A PKCS#11 application never reconnects, so this probe fails once the agent has restarted.
          livenessProbe:
            exec: { command: [cmp, /run/web/agent-id, /run/web/agent-id-at-start] }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          readinessProbe:
            tcpSocket: { port: https }
          securityContext: *confined
          volumeMounts:
            - { name: run, mountPath: /run/web }
            - { name: config, mountPath: /etc/web, readOnly: true }
      volumes:
        - { name: run, emptyDir: {} }
        - { name: config, configMap: { name: web } }
        - { name: certificates, configMap: { name: web-certificates } }
        - { name: spiffe, csi: { driver: csi.spiffe.io, readOnly: true } }
