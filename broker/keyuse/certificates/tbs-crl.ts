/** Encodes the TBSCertList, the signed part of a CRL (RFC 5280, section 5.1). Times are Unix milliseconds. */

import type { RevokedCertificate } from '../../state/tables/certificate-rows.ts';
import { encoded, integer, sequence, tagged } from './issuance/der.ts';
import type { Issuer } from './issuance/issuer.ts';
import { algorithmIdentifier } from './issuance/x509-algorithms.ts';

/** The last arc of each extension's OID under 2.5.29. */
const EXTENSIONS = { cRLNumber: 20, reasonCode: 21, authorityKeyIdentifier: 35 } as const;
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
    extension('authorityKeyIdentifier', sequence(tagged(0x80, issuer.keyIdentifier))),
    extension('cRLNumber', integer(number.toString(16))),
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
        reasonCode === 0 ? [] : [sequence(extension('reasonCode', Buffer.from([0x0a, 1, reasonCode])))];
      return sequence(integer(serial), time(Math.min(revokedAt, thisUpdate)), ...reason);
    }),
  );
}

function extension(name: keyof typeof EXTENSIONS, value: Uint8Array): Uint8Array {
  return sequence(Buffer.from([0x06, 3, 0x55, 0x1d, EXTENSIONS[name]]), tagged(0x04, value));
}

/** Encodes UTCTime through 2049 and GeneralizedTime after that (section 5.1.2.4). */
function time(at: number): Uint8Array {
  const text = new Date(at).toISOString().replaceAll(/[-:T]|\.\d+/g, '');
  return text < '2050' ? tagged(0x17, Buffer.from(text.slice(2))) : tagged(0x18, Buffer.from(text));
}
