# Production overlay: see docs/guides/install-kubernetes.md. Create the Secrets lastmile-pins and lastmile-hsm-client separately.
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
    newTag: "0.10.0"
configMapGenerator:
  - name: lastmile
    files: [lastmile.yaml, policy.yaml]
# The broker reloads changed files. A new ConfigMap name for each change would restart it.
generatorOptions:
  disableNameSuffixHash: true
