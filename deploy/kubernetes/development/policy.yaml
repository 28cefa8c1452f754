# Every workload in the cluster may use the keys under development/.
version: 1
rules:
  - id: development
    workloads: ["spiffe://example.org/ns/*/sa/*"]
    keys: ["development/**"]
    operations: [sign, verify, encrypt, decrypt]
