/** Checks a file of roots before it is used: TLS takes any text for one, and then trusts nobody. */

import { X509Certificate } from 'node:crypto';

/** @param whose begins the message. @throws Error */
export function checkRoots(pem: string, whose = 'its'): void {
  try {
    for (const one of pem.match(/^-----BEGIN CERTIFICATE-----[^-]*(-----END CERTIFICATE-----)?/gm) ?? [pem])
      new X509Certificate(one);
  } catch (cause) {
    throw new Error(`${whose} \`ca\` is not a file of PEM certificates`, { cause });
  }
}
