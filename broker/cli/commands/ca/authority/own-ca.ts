/** Opens the bootstrap CA of `init --production --own-ca`. Only the CLI uses it: the broker never sees its key. */

import { createPrivateKey, randomBytes, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import type { Command } from 'commander';
import { spiffeIdOrUndefined } from '../../../../../policy/rule/scope.ts';
import { commandName } from '../../../../base/command-hint.ts';
import { hasLostBytes } from '../../../../base/decode.ts';
import { messageOf } from '../../../../base/unknown.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { createFileAtomically, replaceFile } from '../../../../common/fs/replace-file.ts';
import { derItems } from '../../../../evidence/shared/der-items.ts';
import { BOOTSTRAP_CA_NAME } from '../../../../identity/x509/bootstrap-root.ts';
import { readPemArgument } from '../../../input/files.ts';
import type { CliContext } from '../../../shared/context.ts';
import { addOptions } from '../../../shared/options.ts';
import { requirePath } from '../../../shared/secret-options.ts';
import { encryptKey, readOldPassphrase, readPassphrase } from './passphrase.ts';

export interface CaFlags {
  readonly caDir?: string | undefined;
  readonly caPassphraseFile?: string | undefined;
}

export interface OwnCa {
  /** The CA's certificate in PEM, which is the trust bundle. */
  readonly certificate: string;
  readonly trustDomain: string;
  /** Generates a key unless `csr` (PEM or DER) or `spki` is given. Never takes names from a CSR. */
  issue(request: {
    readonly spiffeId: string;
    readonly csr?: string | Uint8Array | undefined;
    readonly spki?: Uint8Array | undefined;
    readonly dnsNames?: readonly string[] | undefined;
    readonly days?: number | undefined;
    readonly earliest?: Changes['earliest'];
  }): Promise<{ readonly certificate: string; readonly key?: string }>;
  /** Keeps the key and names, and by default the lifetime. Returns undefined if this CA did not issue `old`. */
  renew(old: X509Certificate, days?: number, changes?: Changes): Promise<string | undefined>;
  /** Encrypts the key file with another passphrase, atomically. */
  changePassphrase(passphrase: string): Promise<void>;
}

interface Changes {
  readonly spki?: Uint8Array | undefined;
  /** A name to add. */
  readonly dnsName?: string | undefined;
  /** The certificate is not backdated beyond this whole second. */
  readonly earliest?: number | undefined;
  /** The CA that must have issued the certificate, if this CA replaces it. */
  readonly predecessor?: X509Certificate | undefined;
}

/** The passphrases that a command has prompted for, by key file, so that it prompts once. */
const typed = new WeakMap<CliContext, Map<string, string>>();

const DEFAULT_DAYS = 90;
const DAY_MS = 86_400_000;

export const CA_OPTIONS = {
  '--ca-dir <dir>': 'directory of the bootstrap CA (default: $LASTMILE_CA_DIR, or ~/lastmile-ca)',
  '--ca-passphrase-file <file>':
    "file that contains the CA's passphrase (default: $LASTMILE_CA_PASSPHRASE_FILE, or a prompt)",
} as const;

export function withCaOptions(command: Command): Command {
  return addOptions(command, CA_OPTIONS);
}

/** `keyFile` holds both the encrypted key and the certificate, so that a crash cannot leave one without the other. */
export function caFiles(
  { cwd, env }: CliContext,
  flags: CaFlags,
): { keyFile: string; passphraseFile: string | undefined } {
  const directory = flags.caDir || env.LASTMILE_CA_DIR || join(env.HOME || homedir(), 'lastmile-ca');
  const passphrase = flags.caPassphraseFile || env.LASTMILE_CA_PASSPHRASE_FILE;
  if (passphrase && !flags.caPassphraseFile) requirePath(cwd, 'LASTMILE_CA_PASSPHRASE_FILE', passphrase);
  return {
    keyFile: resolve(cwd, directory, 'ca.key'),
    passphraseFile: passphrase ? resolve(cwd, passphrase) : undefined,
  };
}

export function isBootstrapRoot({ subject }: X509Certificate): boolean {
  return subject.startsWith(`CN=${BOOTSTRAP_CA_NAME}`);
}

export function isIssuedBy(certificate: X509Certificate, issuerPem: string): boolean {
  return !certificate.ca && certificate.verify(new X509Certificate(issuerPem).publicKey);
}

/**
 * @param createFor the trust domain for which to create the CA, if there is none
 * @param known the passphrase, if the caller has already read it
 */
export async function openCa(
  context: CliContext,
  flags: CaFlags,
  createFor?: string,
  known?: string,
): Promise<OwnCa> {
  const { keyFile, passphraseFile } = caFiles(context, flags);
  if (createFor === undefined) requireCa(keyFile);
  const isNew = !existsSync(keyFile);
  const passphrase =
    known ?? typed.get(context)?.get(keyFile) ?? (await readPassphrase(context, passphraseFile, isNew));
  const pki = await import('../../../../server/ca/pki.ts');
  if (isNew) {
    // Some TLS libraries try only the first root with the issuer's name, and a successor shares a bundle with this CA.
    const name = `${BOOTSTRAP_CA_NAME} ${randomBytes(4).toString('hex')}`;
    const { keyPem, certificatePem } = await pki.createCa(name, createFor!, Date.now());
    await mkdir(dirname(keyFile), { recursive: true, mode: 0o700 });
    await createFileAtomically(keyFile, encryptKey(keyPem, passphrase) + certificatePem);
  }
  const text = await readPemArgument(context, keyFile, 65_536);
  const [issuer, trustDomain] = parsed(`${keyFile} is not a bootstrap CA`, () => {
    const certificate = new X509Certificate(text);
    return [certificate, pki.trustDomainOf(certificate.toString())] as const;
  });
  const key = parsed(`cannot decrypt ${keyFile}: the passphrase is wrong, or the file is damaged`, () =>
    createPrivateKey({ key: text, passphrase }),
  );
  if (!issuer.checkPrivateKey(key) || issuer.validToDate.getTime() <= Date.now())
    throw new CliError(EXIT.failed, `the certificate in ${keyFile} has expired, or belongs to another key`, {
      advice: 'create its successor with `ca replace`',
    });
  if (passphraseFile === undefined) typed.set(context, new Map(typed.get(context)).set(keyFile, passphrase));
  const ca = {
    certificatePem: issuer.toString(),
    keyPem: key.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
  return {
    certificate: ca.certificatePem,
    trustDomain,
    async issue({ spiffeId, csr, spki, dnsNames, earliest, days = DEFAULT_DAYS }) {
      const id = spiffeIdOrUndefined(spiffeId);
      if (id?.trustDomain !== trustDomain || id.segments.length === 0)
        throw new CliError(
          EXIT.usage,
          `the CA in ${dirname(keyFile)} issues IDs of the form spiffe://${trustDomain}/PATH, not ${JSON.stringify(spiffeId)}`,
        );
      dnsNames?.forEach(requireDnsName);
      const request = { spiffeId, dnsNames, earliest, lifeMs: days * DAY_MS };
      const publicKey = csr === undefined ? spki : await publicKeyOf(csr);
      if (publicKey !== undefined)
        return { certificate: await pki.certifyKey(ca, request, publicKey, Date.now()) };
      const { certificatePem, keyPem } = await pki.issueX509Svid(ca, request, Date.now());
      return { certificate: certificatePem, key: keyPem };
    },
    async renew(old, days, { spki, dnsName, earliest, predecessor = issuer } = {}) {
      if (!isIssuedBy(old, predecessor.toString())) return undefined;
      if (dnsName !== undefined) requireDnsName(dnsName);
      const lifeMs = (days ?? lifetimeDays(old, predecessor)) * DAY_MS;
      return await pki.reissueCertificate(ca, old.toString(), Date.now(), lifeMs, {
        spki,
        dnsName,
        earliest,
      });
    },
    async changePassphrase(next) {
      await replaceFile(keyFile, encryptKey(ca.keyPem, next) + ca.certificatePem);
    },
  };
}

/** Implements `ca passphrase`, the only command that takes a passphrase which is not valid text. */
export async function replacePassphrase(
  context: CliContext,
  flags: CaFlags,
  newFile: string | undefined,
): Promise<void> {
  const { keyFile, passphraseFile } = caFiles(context, flags);
  requireCa(keyFile);
  const old = await readOldPassphrase(context, passphraseFile);
  const ca = await openCa(context, flags, undefined, old);
  await ca.changePassphrase(await readPassphrase(context, newFile, true));
  const replace = `if one may have leaked, use ${commandName('ca replace')}`;
  context.warn?.(
    hasLostBytes(old)
      ? `the old passphrase was not valid text and had lost its letters, so copies of the CA also open with other passphrases: ${replace}`
      : `copies of the CA still open with the old passphrase: ${replace}`,
  );
}

function requireCa(keyFile: string): void {
  if (existsSync(keyFile)) return;
  throw new CliError(EXIT.usage, `there is no CA in ${dirname(keyFile)}`, {
    advice:
      'give its directory with --ca-dir; if it is on another machine, use `ca issue --csr` there, or `ca renew --export` here (docs/guides/certificates-without-spire.md)',
  });
}

/** A lifetime that the issuer's own expiry cut short is not passed on. */
function lifetimeDays(old: X509Certificate, issuer: X509Certificate): number {
  const days = Math.round((old.validToDate.getTime() - old.validFromDate.getTime()) / DAY_MS);
  return Math.max(days, old.validToDate < issuer.validToDate ? 1 : DEFAULT_DAYS);
}

function requireDnsName(name: string): void {
  if (!/^[a-z\d][a-z\d-]{0,62}(\.[a-z\d][a-z\d-]{0,62})*$/i.test(name))
    throw new CliError(EXIT.usage, `${JSON.stringify(name)} is not a DNS name`);
}

/** Replaces a parser's error, which names no file, with `problem`. */
export function parsed<T>(problem: string, parse: () => T): T {
  try {
    return parse();
  } catch (cause) {
    throw new CliError(EXIT.usage, problem, { cause });
  }
}

/** Verifies a CSR (PEM or DER), and returns its SubjectPublicKeyInfo. */
export async function publicKeyOf(csr: string | Uint8Array): Promise<Uint8Array> {
  const { parseCsr } = await import('../../../../keyuse/certificates/issuance/csr.ts');
  const { identityKey } = await import('../../../../keyuse/certificates/issuance/subject-key.ts');
  const items = derItems(Buffer.from(csr), 'the CSR').filter(
    ({ label }) => label?.endsWith('REQUEST') ?? true,
  );
  if (items.length !== 1)
    throw new CliError(EXIT.usage, '--csr needs a file with exactly one CSR, in PEM or DER');
  try {
    return identityKey(parseCsr(items[0]!.der).key.spki).spki;
  } catch (cause) {
    throw new CliError(EXIT.usage, messageOf(cause), { cause });
  }
}
