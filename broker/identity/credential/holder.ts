/** The client certificate of a connection, as far as credentials and proofs are bound to it. */

import { hash, type KeyObject, X509Certificate } from 'node:crypto';
import { Failure } from '../../common/errors/failure.ts';
import type { Connected } from '../caller.ts';

interface Holder {
  readonly der: Uint8Array;
  /** Of `der`, hex. */
  readonly sha256: string;
  readonly publicKey: KeyObject;
}

const holders = new WeakMap<Uint8Array, Holder>();

/** Read once for each connection, and not before it is needed. @throws Failure */
export function holderOf({ certificate: der }: Connected): Holder {
  if (der === undefined) throw new Failure('SVID_MISSING', 'the connection has no client certificate');
  let holder = holders.get(der);
  if (holder === undefined) {
    holder = { der, sha256: hash('sha256', der), publicKey: new X509Certificate(der).publicKey };
    holders.set(der, holder);
  }
  return holder;
}

/**
 * A connection whose chain is one certificate that names itself as its issuer; otherwise undefined. Its signature and dates are not
 * checked: nothing in it is believed, and `key_signature` shows who holds the key.
 */
export function strangerOf({
  chain,
  peer,
}: {
  readonly chain: readonly Uint8Array[];
  readonly peer: string;
}): Connected | undefined {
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
