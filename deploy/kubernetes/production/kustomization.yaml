# Lastmile in production: deploy/kubernetes/README.md. The Secrets lastmile-pins and lastmile-hsm-client are made apart from it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: lastmile
bases:
  - ../base
resources:
  - hsm-egress.yaml
images:
  - name: lastmile
    newName: "registry.example.org/lastmile-hsm"
    newTag: "0.2.0"
configMapGenerator:
  - name: lastmile
    files: [lastmile.yaml, policy.yaml]
# The broker takes up changed files while it serves. A new name at each change would restart it.
generatorOptions:
  disableNameSuffixHash: true
