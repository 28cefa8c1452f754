# Three brokers, each with its own configuration file. `lastmile init --for kubernetes --replicas 3` writes an overlay that
# needs no editing: see docs/guides/install-kubernetes.md.
# Create these Secrets separately: lastmile-pins, lastmile-hsm-client, lastmile-cluster-keys and lastmile-database.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: lastmile
bases:
  - ../base
resources:
  - egress.yaml
patchesStrategicMerge:
  - three-brokers.yaml
images:
  - name: lastmile
    newName: "registry.example.org/lastmile-hsm"
    newTag: "0.10.0"
configMapGenerator:
  - name: lastmile
    files: [lastmile-0.yaml, lastmile-1.yaml, lastmile-2.yaml, policy.yaml]
# Brokers reload changed files. A new ConfigMap name for each change would restart them.
generatorOptions:
  disableNameSuffixHash: true
