# All other ingress and egress is denied. The kubelet's probes and `kubectl port-forward` need no rule.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lastmile
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: lastmile
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              lastmile/client: "true"
      ports:
        - { protocol: TCP, port: 7443 }
    - from:
        - namespaceSelector:
            matchLabels:
              lastmile/monitoring: "true"
      ports:
        - { protocol: TCP, port: 9464 }
  egress:
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: kube-system
          podSelector:
            matchLabels:
              k8s-app: kube-dns
      ports:
        - { protocol: UDP, port: 53 }
        - { protocol: TCP, port: 53 }
    # OpenShift's resolver. A policy matches the pod's port, and not the Service's.
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: openshift-dns
          podSelector:
            matchLabels:
              dns.operator.openshift.io/daemonset-dns: default
      ports:
        - { protocol: UDP, port: 5353 }
        - { protocol: TCP, port: 5353 }
