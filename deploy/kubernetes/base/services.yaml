# For workloads. The control listener has no Service: operators come through `kubectl port-forward`.
apiVersion: v1
kind: Service
metadata:
  name: lastmile
  labels:
    app.kubernetes.io/name: lastmile
spec:
  selector:
    app.kubernetes.io/name: lastmile
  ports:
    - { name: workloads, port: 7443, targetPort: workloads }
---
# Names the pod, for the StatefulSet and for Prometheus, which has to reach a broker that is not ready too.
apiVersion: v1
kind: Service
metadata:
  name: lastmile-pods
  labels:
    app.kubernetes.io/name: lastmile
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: lastmile
  ports:
    - { name: metrics, port: 9464, targetPort: metrics }
