/** Encodes the TBSCertList, the signed part of a CRL (RFC 5280, section 5.1). Times are Unix milliseconds. */

import type { RevokedCertificate } from '../../state/tables/certificate-rows.ts';
import {
  authorityKeyIdentifier,
  encoded,
  extension,
  integer,
  sequence,
  tagged,
  time,
} from './issuance/der.ts';
import type { Issuer } from './issuance/issuer.ts';
import { algorithmIdentifier } from './issuance/x509-algorithms.ts';

const CRL_NUMBER = '2.5.29.20';
const REASON_CODE = '2.5.29.21';
const VERSION_2 = '1';

interface CrlPlan {
  readonly issuer: Issuer;
  readonly jose: string;
  readonly number: number;
  readonly thisUpdate: number;
  readonly nextUpdate: number;
  /** The concatenated results of `crlEntries`. */
  readonly entries: Uint8Array;
}

export function tbsCrl({ issuer, jose, number, thisUpdate, nextUpdate, entries }: CrlPlan): Uint8Array {
  const extensions = sequence(
    authorityKeyIdentifier(issuer.keyIdentifier),
    extension(CRL_NUMBER, false, integer(number.toString(16))),
  );
  return sequence(
    integer(VERSION_2),
    encoded(algorithmIdentifier(jose)),
    encoded(issuer.name),
    time(thisUpdate),
    time(nextUpdate),
    // If nothing is revoked, the list must be absent and not empty (section 5.1.2.6).
    ...(entries.length === 0 ? [] : [sequence(entries)]),
    tagged(0xa0, extensions),
  );
}

/** The reason `unspecified` is expressed by omitting the code (section 5.3.1). */
export function crlEntries(rows: readonly RevokedCertificate[], thisUpdate: number): Uint8Array {
  return Buffer.concat(
    rows.map(({ serial, revokedAt, reasonCode }) => {
      const reason =
        reasonCode === 0 ? [] : [sequence(extension(REASON_CODE, false, Buffer.from([0x0a, 1, reasonCode])))];
      return sequence(integer(serial), time(Math.min(revokedAt, thisUpdate)), ...reason);
    }),
  );
}
