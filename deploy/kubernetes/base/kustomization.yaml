# Resources shared by all deployments. An overlay adds the namespace, the image and the ConfigMap `lastmile`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - disruption-budget.yaml
  - network-policy.yaml
  - service-account.yaml
  - services.yaml
  - stateful-set.yaml
