# Evicting the only broker stops all key use, so a node drain waits until an operator deletes the pod.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lastmile
spec:
  maxUnavailable: 0
  # A broker that is not ready does not block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: lastmile
