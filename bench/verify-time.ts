/** The unit in which the broker's own costs are told, so that they mean the same on any machine. */

import { generateKeyPairSync, randomBytes, sign, verify } from 'node:crypto';

const CALLS = 1000;
const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

/** Microseconds of processor time of one warm `crypto.verify` of P-256 on this thread, now. */
export function verifyMicros(message: Uint8Array = randomBytes(64)): number {
  const signature = sign('sha256', message, privateKey);
  const before = process.threadCpuUsage();
  for (let i = 0; i < CALLS; i++) verify('sha256', message, publicKey, signature);
  const { user, system } = process.threadCpuUsage(before);
  return (user + system) / CALLS;
}
