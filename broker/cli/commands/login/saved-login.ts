/** Describes a person's login from its certificate, because the listener that describes identities accepts no login. */

import { X509Certificate } from 'node:crypto';
import type { Identity } from '../../../client/client.ts';
import { alternativeNamesOf } from '../../../common/text/alternative-names.ts';
import { readBytesSync } from '../../../common/text/read-file.ts';
import { parseCertificate } from '../../../identity/x509/certificate.ts';
import { originIn } from '../../../identity/x509/lineage.ts';

export function savedLogin(file: string): Identity & { readonly loginId: string | undefined } {
  const x509 = new X509Certificate(readBytesSync(file));
  const requester = originIn(parseCertificate(x509.raw)).at(-1);
  return {
    spiffeId: /URI:(spiffe:[^,]+)/.exec(alternativeNamesOf(x509) ?? '')?.[1] ?? '',
    loginId: requester?.id,
    credentialSha256: x509.fingerprint256.replaceAll(':', '').toLowerCase(),
    notAfter: x509.validToDate,
    evidence: (requester?.evidence ?? []).map(({ isBearer, issuedAt, ...rest }) => ({
      ...rest,
      bearer: isBearer,
      issuedAt: issuedAt === 0 ? undefined : new Date(issuedAt),
    })),
    onBehalfOf: undefined,
    proven: false,
    rules: [],
  };
}
