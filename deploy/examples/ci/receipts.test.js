// The shop's tests, against a real broker with the shop's own policy.

import assert from 'node:assert/strict';
import { verify } from 'node:crypto';
import { test } from 'node:test';
import { connectAs } from './connect-as.js';
import { signReceipt } from './receipts.js';

test('a receipt verifies with the public key', async (context) => {
  const lastmile = await connectAs('checkout', context);
  const { text, signature } = await signReceipt(lastmile, { order: 17, cents: 4200 });

  const { pem } = await lastmile.getPublicKey({ key: 'shop/receipts' });
  const key = { key: pem, dsaEncoding: 'ieee-p1363' };
  assert.ok(verify('sha256', Buffer.from(text), key, Buffer.from(signature, 'base64url')));
});

test('no other workload signs receipts', async (context) => {
  const lastmile = await connectAs('billing', context);
  await assert.rejects(signReceipt(lastmile, { order: 18, cents: 1 }), { reason: 'POLICY_DENIED' });
});
