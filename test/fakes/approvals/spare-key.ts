import { createPrivateKey, createPublicKey, hash } from 'node:crypto';

const PKCS8_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');

/** An approver's offline key, without which new `governance` could be locked by one lost key. It depends only on the id. */
export function spareKey(id: string): { method: 'jws'; publicKey: string } {
  const key = Buffer.concat([PKCS8_PREFIX, hash('sha256', id, 'buffer')]);
  const publicKey = createPublicKey(createPrivateKey({ key, format: 'der', type: 'pkcs8' }));
  return { method: 'jws', publicKey: JSON.stringify(publicKey.export({ format: 'jwk' })) };
}
