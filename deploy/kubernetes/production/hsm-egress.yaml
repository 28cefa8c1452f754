# Allows egress to the HSMs, in addition to DNS. Add any sinks, witnesses, webhooks, collectors and issuers from lastmile.yaml.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lastmile-hsm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: lastmile
  policyTypes: [Egress]
  egress:
    - to: [{ ipBlock: { cidr: "192.0.2.10/32" } }]
      ports: [{ protocol: TCP, port: 1792 }]
