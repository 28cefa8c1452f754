/**
 * Lets a caller that signs a derived digest claim the file's SHA-256 in its `request_id`. Every broker logs that field,
 * and unlike the context, it is no part of what an approval covers.
 */

import { randomBytes } from 'node:crypto';

/** A multiple of three bytes, so that its base64 is a prefix too. */
const PREFIX = Buffer.from('file:sha256:');
const LOGGED_PREFIX = PREFIX.toString('base64url');

export function requestIdClaiming(sha256: Uint8Array): Uint8Array {
  return Buffer.concat([PREFIX, sha256, randomBytes(16)]);
}

/** @param request that field of an audit entry @returns the unverified digest, in hex */
export function claimedFile(request: unknown): string | undefined {
  if (typeof request !== 'string' || !request.startsWith(LOGGED_PREFIX)) return undefined;
  return Buffer.from(request, 'base64url').toString('hex', PREFIX.length, PREFIX.length + 32);
}
