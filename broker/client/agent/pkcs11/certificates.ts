/** Reads a folder of certificates, and finds the chain of a public key in it. */

import { type KeyObject, X509Certificate } from 'node:crypto';
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { pemCertificates } from '../../../common/text/pem.ts';

const MAX_FILE_BYTES = 1024 * 1024;
const MAX_CHAIN_LENGTH = 10;

/**
 * Returns the certificates, currently valid ones first and then the newest. Skips files that it cannot use.
 * @throws if the folder cannot be listed
 */
export async function readCertificates(
  folder: string,
  warn: (message: string) => void,
): Promise<X509Certificate[]> {
  const certificates: X509Certificate[] = [];
  for (const name of (await readdir(folder)).filter((one) => /\.(pem|crt|cer|der)$/i.test(one)).sort()) {
    const path = join(folder, name);
    try {
      const file = await stat(path);
      if (!file.isFile() || file.size > MAX_FILE_BYTES) throw new Error('it is not a file of at most 1 MiB');
      const content = await readFile(path);
      const { blocks, isCutOff } = pemCertificates([content.toString()]);
      if (isCutOff) throw new Error('its last PEM block is incomplete');
      if (blocks.length === 0 && content[0] !== 0x30) throw new Error('it has no certificate');
      const parsed = (blocks.length > 0 ? blocks : [content]).map((block) => new X509Certificate(block));
      // Reading `publicKey` throws for an unknown algorithm, which must not fail a later search.
      certificates.push(...parsed.filter(({ publicKey }) => publicKey.type === 'public'));
    } catch (error) {
      warn(`skipped the certificate file ${path}: ${(error as Error).message}`);
    }
  }
  const now = Date.now();
  const start = ({ validFrom }: X509Certificate): number => Date.parse(validFrom);
  const isValid = (one: X509Certificate): number =>
    Number(start(one) <= now && now <= Date.parse(one.validTo));
  return certificates.sort((one, other) => isValid(other) - isValid(one) || start(other) - start(one));
}

/** Returns the key's first certificate followed by its issuers, or nothing if the key has no certificate. */
export function chainOf(publicKey: KeyObject, certificates: readonly X509Certificate[]): X509Certificate[] {
  const chain: X509Certificate[] = [];
  // `equals` leaves an error in OpenSSL's queue if the types differ, which fails an unrelated call on Node 20.
  let next = certificates.find(
    (one) =>
      one.publicKey.asymmetricKeyType === publicKey.asymmetricKeyType && one.publicKey.equals(publicKey),
  );
  while (next !== undefined && chain.length < MAX_CHAIN_LENGTH) {
    const last = next;
    chain.push(last);
    const issued = (issuer: X509Certificate): boolean =>
      last.checkIssued(issuer) && last.verify(issuer.publicKey);
    next = issued(last) ? undefined : certificates.find((one) => !chain.includes(one) && issued(one));
  }
  return chain;
}
