# The first broker founds the cluster with this policy. Later changes go through `lastmile policy propose`: deploy/cluster/policy.md.
version: 1

# Operators and auditors. No identity may both have a role and match a rule.
roles:
  - id: operators
    members: ["spiffe://example.org/human/alice"]
    allow: { methods: ["Admin.*", "Audit.*"] }
