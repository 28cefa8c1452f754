apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lastmile
spec:
  template:
    spec:
      initContainers:
        - name: software-token
          image: lastmile
          command:
            - sh
            - -euc
            - |
              cd /var/lib/lastmile
              if [ -d tokens ]; then exit 0; fi
              # Build the token in a temporary directory, and rename it when it is complete.
              rm -rf tokens.new
              mkdir -m 0700 tokens.new
              echo "directories.tokendir = $PWD/tokens.new" >/tmp/softhsm2.conf
              read -r pin </run/pins/token-a || [ -n "$pin" ]
              SOFTHSM2_CONF=/tmp/softhsm2.conf softhsm2-util --init-token --free --label development --pin "$pin" --so-pin "$pin"
              chown -R 64010:64010 tokens.new
              mv tokens.new tokens
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN, DAC_OVERRIDE] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/lastmile }
            - { name: pins, mountPath: /run/pins, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      containers:
        - name: lastmile
          resources:
            requests: { cpu: 100m, memory: 512Mi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lastmile
spec:
  maxUnavailable: 1
