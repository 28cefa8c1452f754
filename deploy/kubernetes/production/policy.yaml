# Access policy. A request is denied unless a rule allows it. A rule with `effect: deny` overrides all others.
# For time windows, content conditions, rate limits and approvals, see docs/guides/write-policy.md.
version: 1

# Operators and auditors. No identity may both have a role and match a rule.
roles:
  - id: operators
    members: ["spiffe://example.org/human/alice"]
    allow: { methods: ["Admin.*", "Audit.*"] }

# To allow your first workload, uncomment these lines and enter its SPIFFE ID.
# rules:
#   - id: first-workload-signs
#     workloads: ["spiffe://example.org/ns/default/sa/first"]
#     keys: [first/key]
#     operations: [sign, verify]
