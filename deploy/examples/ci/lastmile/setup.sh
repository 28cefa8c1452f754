# Run in the test container once its broker serves, and before its port opens.
lastmile keys create shop/receipts --purpose sign --algorithm ES256
lastmile client add checkout --spiffe-id spiffe://example.org/ns/shop/sa/checkout
