# There is one broker, so evicting it stops all key use. A drain of its node waits until somebody deletes the pod.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lastmile
spec:
  maxUnavailable: 0
  # One that does not serve holds no drain up.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: lastmile
