/** Renews the certificates of a development instance before they expire. */

import { createPrivateKey, createPublicKey, X509Certificate } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { commandName, lastmile } from '../../base/command-hint.ts';
import { decodePem, InputFileError } from '../../base/decode.ts';
import { isFileMissing, replaceFile } from '../../common/fs/replace-file.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { pemBlocks } from '../../common/text/pem.ts';
import { readBytes, readPemFile } from '../../common/text/read-file.ts';
import { DEVELOPMENT_CA_NAME } from '../../identity/x509/bootstrap-root.ts';
import type { PemPair } from '../ca/pki.ts';
import { InitError } from '../instance/init-error.ts';
import { requireDevelopmentInstance } from './instance.ts';

const DAY_MS = 24 * 60 * 60 * 1000;
/** A third of an SVID's lifetime, so that an instance that is rarely started still renews in time. */
const RENEWAL_WINDOW_MS = 10 * DAY_MS;

interface Renewal {
  /** The names of the renewed files in `pki/`, without `.crt`. */
  readonly renewed: readonly string[];
  readonly left: readonly { readonly name: string; readonly why: string }[];
}

/**
 * Renews only files with exactly one certificate, validly signed by the instance's CA. The key stays the same, so a
 * concurrent reader never sees a mismatch, and a crash leaves either the old certificate or the new one.
 * @throws InitError if `lastmile init` did not create the instance
 */
export async function renewSvids(directory: string, now: number = Date.now()): Promise<Renewal> {
  await requireDevelopmentInstance(directory);
  const renewed: string[] = [];
  const left: { name: string; why: string }[] = [];
  let authority: Promise<Authority | string> | undefined;
  const issuer = (): Promise<Authority | string> => {
    authority ??= readAuthority(directory, now);
    return authority;
  };
  for (const name of await certificateNames(directory)) {
    const outcome = await renewIfDue(join(directory, 'pki', `${name}.crt`), issuer, now);
    if (outcome === 'renewed') renewed.push(name);
    else if (outcome !== 'not due') left.push({ name, ...outcome });
  }
  return { renewed, left };
}

type Outcome = 'renewed' | 'not due' | { readonly why: string };

async function renewIfDue(
  file: string,
  issuer: () => Promise<Authority | string>,
  now: number,
): Promise<Outcome> {
  const read = await readCertificateFile(file).catch(readErrorMessage);
  if (typeof read === 'string') return { why: read };
  const certificates = certificatesIn(read.text);
  if (typeof certificates === 'string') return { why: certificates };
  const [certificate, ...others] = certificates;
  if (certificate.validToDate.getTime() - now > RENEWAL_WINDOW_MS) return 'not due';
  if (others.length > 0) return { why: 'it holds a chain, and this CA issues single certificates' };
  const authority = await issuer();
  if (typeof authority === 'string') return { why: authority };
  const why = renewalRejection(certificate, authority);
  if (why !== undefined) return { why };

  const { reissueCertificate } = await import('../ca/pki.ts');
  const pem = await reissueCertificate(authority, certificate.toString(), now);
  const text = read.text.replace(PEM_CERTIFICATE, () => pem.trimEnd());
  if (await replaceFile(file, text, { expected: read.bytes })) return 'renewed';
  return { why: 'another process changed it during the renewal' };
}

/** Returns the development CA. @throws InitError if it is missing, foreign or expired */
export async function requireAuthority(directory: string, now: number): Promise<PemPair> {
  const authority = await readAuthority(directory, now);
  if (typeof authority !== 'string') return authority;
  throw new InitError('CERTIFICATE_AUTHORITY_UNUSABLE', `cannot issue certificates: ${authority}`);
}

interface Authority extends PemPair {
  readonly certificate: X509Certificate;
}

/** The block that a renewal replaces in place. Its BEGIN starts a line, as `pemBlocks` requires. */
const PEM_CERTIFICATE = /^-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/m;

/** An entry is undefined if its block cannot be parsed. */
function parseCertificates(text: string): (X509Certificate | undefined)[] {
  return [...pemBlocks(text, ['CERTIFICATE'])].flatMap((block) =>
    'problem' in block || block.body === undefined ? [] : parseCertificate(Buffer.from(block.body, 'base64')),
  );
}

/** Returns the CA that `init` created, or why it is unusable. `ca.crt` may contain other certificates too. */
async function readAuthority(directory: string, now: number): Promise<Authority | string> {
  const keyPem = await readIfPresent(join(directory, 'pki', 'ca.key'));
  if (keyPem === undefined) return 'the key of the development CA, pki/ca.key, is missing';
  const publicKey = publicKeyOf(keyPem);
  if (publicKey === undefined) return 'pki/ca.key is not a private key';
  for (const certificate of parseCertificates(
    (await readIfPresent(join(directory, 'pki', 'ca.crt'))) ?? '',
  )) {
    if (certificate === undefined || !certificate.publicKey.equals(publicKey)) continue;
    if (!certificate.ca || !certificate.subject.split('\n').includes(`CN=${DEVELOPMENT_CA_NAME}`)) {
      return `the CA in pki/ is not the one that ${commandName('init')} created`;
    }
    if (certificate.validToDate.getTime() <= now) {
      return `the development CA has expired: move the instance away and create a new one with ${lastmile`init`}`;
    }
    return { certificate, certificatePem: certificate.toString(), keyPem };
  }
  return 'pki/ca.crt has no certificate for the key pki/ca.key';
}

function renewalRejection(certificate: X509Certificate, authority: Authority): string | undefined {
  if (
    !certificate.checkIssued(authority.certificate) ||
    !certificate.verify(authority.certificate.publicKey)
  ) {
    return 'it was not issued by the CA of this instance: renew it with its issuer';
  }
  return certificate.ca ? 'it is the certificate of a CA' : undefined;
}

async function readCertificateFile(file: string): Promise<{ bytes: Buffer; text: string }> {
  const bytes = await readBytes(file);
  return { bytes, text: decodePem(bytes, file) };
}

/** Returns the file's certificates, or a description of the problem if there are none or one is malformed. */
function certificatesIn(text: string): readonly [X509Certificate, ...X509Certificate[]] | string {
  const parsed = parseCertificates(text);
  const readable = parsed.filter((certificate) => certificate !== undefined);
  if (readable.length < parsed.length) return 'it holds a certificate that cannot be read';
  const [first, ...others] = readable;
  return first === undefined ? 'it holds no certificate in PEM' : [first, ...others];
}

/** Converts a read error to a message, because an unreadable certificate file must not prevent startup. */
function readErrorMessage(error: unknown): string {
  if (error instanceof InputFileError) return error.message;
  if (!(error instanceof Error && 'syscall' in error && 'code' in error)) throw error;
  return `it cannot be read: ${String(error.code)}`;
}

function parseCertificate(der: Buffer): X509Certificate | undefined {
  try {
    return new X509Certificate(der);
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    return undefined;
  }
}

function publicKeyOf(keyPem: string): ReturnType<typeof createPublicKey> | undefined {
  try {
    return createPublicKey(createPrivateKey(keyPem));
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    return undefined;
  }
}

async function certificateNames(directory: string): Promise<readonly string[]> {
  const files = await readdir(join(directory, 'pki'), { withFileTypes: true });
  return files
    .filter((file) => !file.isDirectory() && file.name.endsWith('.crt') && file.name !== 'ca.crt')
    .map((file) => file.name.slice(0, -'.crt'.length));
}

async function readIfPresent(file: string): Promise<string | undefined> {
  try {
    return await readPemFile(file);
  } catch (error) {
    if (isFileMissing(error)) return undefined;
    throw error;
  }
}

/** Renews the certificates of a development instance that `init` created. Does nothing for other instances. */
export async function renewAtStartup(directory: string, log: Log): Promise<void> {
  try {
    const { renewed, left } = await renewSvids(directory);
    if (renewed.length > 0) log('info', 'development X.509-SVIDs renewed', { names: renewed.join(' ') });
    for (const { name, why } of left)
      log('warn', 'a certificate is not renewed', { file: `pki/${name}.crt`, why });
  } catch (error) {
    if (!(error instanceof InitError)) throw error;
  }
}
