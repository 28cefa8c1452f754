# Determines the broker's SPIFFE ID. It has no permissions, because the broker never calls the Kubernetes API.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: lastmile
automountServiceAccountToken: false
