# The Service for workloads. The control listener has none: operators use `kubectl port-forward`.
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
# Headless Service for the StatefulSet and for Prometheus, which must also scrape a broker that is not ready.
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
