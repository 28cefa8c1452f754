apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lastmile
spec:
  # Each pod needs its own configuration file, key and entry in cluster.members.
  replicas: 3
  template:
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: lastmile
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: lastmile
      containers:
        - name: lastmile
          args: [serve, --config, /etc/lastmile/$(POD_NAME).yaml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
          volumeMounts:
            # Each container sees only its own key.
            - {
                name: cluster-keys,
                mountPath: /run/cluster.key,
                subPathExpr: $(POD_NAME).key,
                readOnly: true,
              }
            - { name: database, mountPath: /run/database, readOnly: true }
      volumes:
        - name: cluster-keys
          secret: { secretName: lastmile-cluster-keys, defaultMode: 256 } # 0400
        - name: database
          secret: { secretName: lastmile-database, defaultMode: 256 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lastmile
spec:
  maxUnavailable: 1
