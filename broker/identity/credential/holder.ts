/** Extracts the parts of a client certificate that credentials and proofs are bound to. */

import { hash, type KeyObject, X509Certificate } from 'node:crypto';
import { Failure } from '../../common/errors/failure.ts';
import type { ConnectedPeer } from '../caller.ts';

interface Holder {
  readonly der: Uint8Array;
  /** Hex digest of `der`. */
  readonly sha256: string;
  readonly publicKey: KeyObject;
}

const holders = new WeakMap<Uint8Array, Holder>();

/** Parses lazily, once per connection. @throws Failure */
export function clientCertificateOf({ certificate: der }: ConnectedPeer): Holder {
  if (der === undefined) throw new Failure('SVID_MISSING', 'the connection has no client certificate');
  let holder = holders.get(der);
  if (holder === undefined) {
    holder = { der, sha256: hash('sha256', der), publicKey: new X509Certificate(der).publicKey };
    holders.set(der, holder);
  }
  return holder;
}

/**
 * Returns an unauthenticated peer if the chain is a single self-issued certificate, otherwise undefined. The signature
 * and dates are not checked: nothing in the certificate is trusted, and `key_signature` proves possession of the key.
 */
export function asUnauthenticatedPeer({
  chain,
  peer,
}: {
  readonly chain: readonly Uint8Array[];
  readonly peer: string;
}): ConnectedPeer | undefined {
  const [der] = chain;
  if (der === undefined || chain.length > 1) return undefined;
  try {
    const { subject, issuer, publicKey } = new X509Certificate(der);
    holders.set(der, { der, sha256: hash('sha256', der), publicKey });
    return subject === issuer ? { peer, certificate: der } : undefined;
  } catch (error) {
    if (error instanceof Error && 'code' in error) return undefined;
    throw error;
  }
}
