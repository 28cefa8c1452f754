/** Validates a CA file before use, because Node's TLS accepts any text and then trusts no peer. */

import { X509Certificate } from 'node:crypto';

/** Throws unless `pem` is a list of PEM certificates. `whose` starts the error message. */
export function checkRoots(pem: string, whose = 'its'): void {
  try {
    for (const one of pem.match(/^-----BEGIN CERTIFICATE-----[^-]*(-----END CERTIFICATE-----)?/gm) ?? [pem])
      new X509Certificate(one);
  } catch (cause) {
    throw new Error(`${whose} \`ca\` is not a file of PEM certificates`, { cause });
  }
}
