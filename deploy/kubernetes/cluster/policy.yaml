# The first broker initialises the cluster with this policy. Make later changes with `lastmile policy apply`: see
# docs/guides/cluster.md.
version: 1

# Operators and auditors. No identity may both have a role and match a rule.
roles:
  - id: operators
    members: ["spiffe://example.org/human/alice"]
    allow: { methods: ["Admin.*", "Audit.*", "Approvals.List"] }
