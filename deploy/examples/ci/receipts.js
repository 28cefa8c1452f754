// The code under test: a shop that signs its receipts. It does not depend on the test container.

/** Resolves to the receipt's text and its ES256 signature (r‖s, base64url). */
export async function signReceipt(lastmile, receipt) {
  const text = JSON.stringify(receipt);
  const { signature } = await lastmile.sign({
    key: 'shop/receipts',
    algorithm: 'ES256',
    message: Buffer.from(text),
  });
  return { text, signature: Buffer.from(signature).toString('base64url') };
}
