/** Provides `crypto.hash` with a fallback, because the client also supports Node versions before 20.12. */

import crypto from 'node:crypto';

type Hash = (algorithm: 'sha256', content: string | Uint8Array, encoding?: 'hex' | 'base64url') => string;

export const hash: Hash =
  crypto.hash ??
  ((algorithm, content, encoding = 'hex') => crypto.createHash(algorithm).update(content).digest(encoding));
