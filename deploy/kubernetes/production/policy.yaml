# Who may do what. Everything that no rule allows is denied; a rule with `effect: deny` wins over all others.
# Rules by time, content, rate, approvals: deploy/policy-guide.md.
version: 1

# People who operate and audit. No identity may be in a role and match a rule below.
roles:
  - id: operators
    members: ["spiffe://example.org/human/alice"]
    allow: { methods: ["Admin.*", "Audit.*"] }

# The first workload: take the `# ` from these lines, and say which one it is.
# rules:
#   - id: first-workload-signs
#     workloads: ["spiffe://example.org/ns/default/sa/first"]
#     keys: [first/key]
#     operations: [sign, verify]
