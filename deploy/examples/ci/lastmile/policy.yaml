# The shop's policy, which replaces the test container's default policy.
version: 1
rules:
  - id: checkout-signs-receipts
    workloads: [spiffe://example.org/ns/shop/sa/checkout]
    keys: [shop/receipts]
    operations: [sign, verify]
