# It gives the broker its SPIFFE ID, and no rights: the broker never calls Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: lastmile
automountServiceAccountToken: false
