/** Reads a folder of certificates, and finds the chain of a public key in it. */

import { type KeyObject, X509Certificate } from 'node:crypto';
import { statSync } from 'node:fs';
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { decodePem } from '../../../base/decode.ts';
import { pastedPemBlocks } from '../../../common/text/pem.ts';
import { type OptionSpec, type Settings, UsageError } from '../core/settings.ts';

export const CERTIFICATES_OPTION: OptionSpec = {
  name: 'certificates',
  value: 'DIR',
  help: "folder with the keys' certificates and their issuers",
};

const EXTENSIONS = /\.(pem|crt|cert?|der|p7[bc])$/i;
const MAX_FILE_BYTES = 1024 * 1024;
const MAX_CHAIN_LENGTH = 10;

const files = new WeakMap<X509Certificate, string>();

/** @throws UsageError */
export function certificateFolder(settings: Settings): string | undefined {
  const folder = settings.text('certificates');
  if (folder === undefined || statSync(folder, { throwIfNoEntry: false })?.isDirectory()) return folder;
  throw new UsageError(`--certificates: ${folder} is not a folder`);
}

export function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

/** Returns the path from which `readCertificates` read a certificate. */
export function fileOf(certificate: X509Certificate): string | undefined {
  return files.get(certificate);
}

export function validityProblem({ validFrom, validTo }: X509Certificate): string | undefined {
  if (Date.now() < Date.parse(validFrom)) return `is not valid before ${validFrom}`;
  return Date.now() <= Date.parse(validTo) ? undefined : `expired on ${validTo}`;
}

/**
 * Returns the certificates, currently valid ones first and then the newest. Skips files that it cannot use.
 * @throws if the folder cannot be listed
 */
export async function readCertificates(
  folder: string,
  warn: (message: string) => void,
): Promise<X509Certificate[]> {
  const certificates: X509Certificate[] = [];
  for (const name of (await readdir(folder)).filter((one) => EXTENSIONS.test(one)).sort()) {
    const path = join(folder, name);
    try {
      const file = await stat(path);
      if (!file.isFile() || file.size > MAX_FILE_BYTES) throw new Error('it is not a file of at most 1 MiB');
      if (/\.p7[bc]$/i.test(name))
        throw new Error('it is PKCS#7: convert it to PEM with `openssl pkcs7 -print_certs`');
      const parsed = derCertificates(await readFile(path)).map((der) => new X509Certificate(der));
      for (const one of parsed) files.set(one, path);
      // Reading `publicKey` throws for an unknown algorithm, which must not fail a later search.
      certificates.push(...parsed.filter(({ publicKey }) => publicKey.type === 'public'));
    } catch (error) {
      warn(`skipped the certificate file ${path}: ${(error as Error).message}`);
    }
  }
  const start = ({ validFrom }: X509Certificate): number => Date.parse(validFrom);
  const isValid = (one: X509Certificate): number => Number(validityProblem(one) === undefined);
  return certificates.sort((one, other) => isValid(other) - isValid(one) || start(other) - start(one));
}

/** Accepts DER, PEM and bare base64. The folder grants no trust, so PEM is read leniently. */
function derCertificates(content: Buffer): Buffer[] {
  if (content[0] === 0x30 && content[1]! > 0x80) return [content];
  const text = decodePem(content, 'it');
  if (/^\s*MI[A-Za-z0-9+/=\s]+$/.test(text)) return [Buffer.from(text, 'base64')];
  const blocks = pastedPemBlocks(text).filter(({ label }) => label.endsWith('CERTIFICATE'));
  if (blocks.length === 0) throw new Error('it has no certificate');
  if (blocks.some(({ body }) => body === undefined)) throw new Error('its last PEM block is incomplete');
  return blocks.map(({ body }) => Buffer.from(body!, 'base64'));
}

/** Returns the key's first certificate followed by its issuers, or nothing if the key has no certificate. */
export function chainOf(publicKey: KeyObject, certificates: readonly X509Certificate[]): X509Certificate[] {
  const chain: X509Certificate[] = [];
  let next = certificates.find((one) => one.publicKey.equals(publicKey));
  while (next !== undefined && chain.length < MAX_CHAIN_LENGTH) {
    const last = next;
    chain.push(last);
    next = isIssuedBy(last, last)
      ? undefined
      : certificates.find((one) => !chain.includes(one) && isIssuedBy(last, one));
  }
  return chain;
}
