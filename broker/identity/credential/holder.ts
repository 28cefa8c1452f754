/** The client certificate of a connection, as far as credentials and proofs are bound to it. */

import { hash, type KeyObject, X509Certificate } from 'node:crypto';
import { Failure } from '../../failure/failure.ts';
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
