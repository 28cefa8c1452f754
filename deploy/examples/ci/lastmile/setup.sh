# Runs in the test container after the broker starts and before the port opens.
lastmile keys create shop/receipts --purpose sign --algorithm ES256
lastmile client add checkout --spiffe-id spiffe://example.org/ns/shop/sa/checkout
