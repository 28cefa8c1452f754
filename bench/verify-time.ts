/** Measures one P-256 verification, the unit that makes the broker's costs comparable across machines. */

import { generateKeyPairSync, randomBytes, sign, verify } from 'node:crypto';

const CALLS = 1000;
const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

/** Returns the current CPU microseconds of one warm P-256 `crypto.verify` on this thread. */
export function verifyMicros(message: Uint8Array = randomBytes(64)): number {
  const signature = sign('sha256', message, privateKey);
  const before = process.threadCpuUsage();
  for (let i = 0; i < CALLS; i++) verify('sha256', message, publicKey, signature);
  const { user, system } = process.threadCpuUsage(before);
  return (user + system) / CALLS;
}
