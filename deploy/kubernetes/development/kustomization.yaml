# Runs the same pod with a software token and a publicly known PIN. Use it for evaluation only, never for real keys.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: lastmile-development
bases:
  - ../base
patchesStrategicMerge:
  - software-token.yaml
images:
  - { name: lastmile, newTag: softhsm }
configMapGenerator:
  - name: lastmile
    files: [lastmile.yaml, policy.yaml]
secretGenerator:
  - name: lastmile-pins
    literals: [token-a=development]
  - name: lastmile-hsm-client
    literals: [softhsm2.conf=directories.tokendir = /var/lib/lastmile/tokens]
generatorOptions:
  disableNameSuffixHash: true
