/** `crypto.hash`, for code that the client shares with the broker: Node has it from 20.12 on, and the client runs on older ones. */

import crypto from 'node:crypto';

type Hash = (algorithm: 'sha256', content: string | Uint8Array, encoding?: 'hex' | 'base64url') => string;

export const hash: Hash =
  crypto.hash ??
  ((algorithm, content, encoding = 'hex') => crypto.createHash(algorithm).update(content).digest(encoding));
