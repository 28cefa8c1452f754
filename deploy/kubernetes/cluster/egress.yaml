# Brokers connect to the HSM and to PostgreSQL, never to each other. Add sinks, witnesses, webhooks, collectors and issuers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lastmile-egress
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: lastmile
  policyTypes: [Egress]
  egress:
    - to: [{ ipBlock: { cidr: "192.0.2.10/32" } }]
      ports: [{ protocol: TCP, port: 1792 }]
    # The primary and every standby.
    - to: [{ ipBlock: { cidr: "192.0.2.20/31" } }]
      ports: [{ protocol: TCP, port: 5432 }]
