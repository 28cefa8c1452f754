# The shop's policy, in place of the test container's own.
version: 1
rules:
  - id: checkout-signs-receipts
    workloads: [spiffe://example.org/ns/shop/sa/checkout]
    keys: [shop/receipts]
    operations: [sign, verify]
