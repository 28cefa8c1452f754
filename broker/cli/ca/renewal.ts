/** Selects and replaces the certificates that `lastmile ca renew` renews. */

import { X509Certificate } from 'node:crypto';
import { globSync } from 'node:fs';
import { resolve } from 'node:path';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { hasPolicyAccess } from '../../../policy/decide/has-access.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { pemCertificates } from '../../common/text/pem.ts';
import { readTextSync } from '../../common/text/read-file.ts';
import { messageOf } from '../../common/unknown.ts';
import { suspectsIn } from '../../incident/impact/certificate-names.ts';
import { type LastmileConfig, MAX_CONFIG_BYTES, parseConfig } from '../../server/config/config.ts';
import { readFileBytes, readTextInput, writeOutput } from '../input/files.ts';
import { loadedPolicy } from '../input/policy-file.ts';
import { type ConnectionFlags, withControlClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { json, table, write } from '../shared/output.ts';
import { readCertificate, spiffeIdIn } from './identity-files.ts';
import { type CaFlags, isIssuedBy, openCa, parsed } from './own-ca.ts';

export interface RenewFlags extends ConnectionFlags, CaFlags {
  readonly days?: number;
  readonly export?: string;
  readonly import?: string;
}

async function readCertificates(context: CliContext, file: string): Promise<X509Certificate[]> {
  const { blocks, isCutOff } = pemCertificates([await readTextInput(context, file, 64 << 20)]);
  if (isCutOff || blocks.length === 0)
    throw new CliError(EXIT.usage, `${file} has no PEM certificates, or is cut off`);
  return blocks.map((block) =>
    parsed(`${file} has a malformed certificate`, () => new X509Certificate(block)),
  );
}

/** Implements `ca sign`. Lists the certificates before the passphrase prompt, because the broker's host chose them. */
export async function signExported(
  context: CliContext,
  file: string,
  flags: CaFlags & { readonly days?: number; readonly allowExpired?: boolean },
): Promise<string> {
  const due = await readCertificates(context, file);
  await write(
    context.stderr,
    table(
      ['TO RENEW', 'EXPIRES'],
      due.map((old) => [spiffeIdIn(old), old.validToDate.toISOString()]),
    ),
  );
  const expired = due.filter((old) => old.validToDate < new Date()).map(spiffeIdIn);
  if (expired.length > 0 && !flags.allowExpired)
    throw new CliError(EXIT.failed, `${file} has expired certificates: ${expired.join(', ')}`, {
      advice: 'if their holders should regain access, add --allow-expired',
    });
  const ca = await openCa(context, flags);
  const renewed = await Promise.all(due.map((old) => ca.renew(old, flags.days)));
  for (const old of due.filter((_, i) => !renewed[i]))
    context.warn?.(`skipping ${old.subjectAltName}: this CA did not issue it`);
  if (!renewed.some(Boolean)) throw new CliError(EXIT.failed, 'no certificate was renewed');
  return renewed.join('');
}

/** Keeps every key and replaces each certificate atomically, so that no reader sees a mismatched pair. */
export async function renewInstance(context: CliContext, flags: RenewFlags): Promise<void> {
  const path = resolve(context.cwd, flags.instance, 'lastmile.yaml');
  const config = parseConfig(await readFileBytes(context, path, MAX_CONFIG_BYTES), { file: path });
  const renew = flags.export === undefined ? await renewer(context, flags, config) : undefined;
  const { refusal, failure } = await eligibility(context, flags, config);
  const certificates = [];
  const eligible: Buffer[] = [];
  for (const [file, old] of instanceCertificates(context, config)) {
    let skipped = file === config.broker.certificate ? undefined : refusal(old);
    if (skipped === undefined) eligible.push(Buffer.from(old.toString()));
    const pem = skipped === undefined ? await renew?.(old) : undefined;
    if (pem !== undefined) {
      // The file may also hold the private key.
      await replaceFile(
        file,
        readTextSync(file).replace(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/, pem.trim()),
      );
    } else if (renew)
      skipped ??= flags.import ? 'the file has no renewal from its CA' : 'this CA did not issue it';
    const expires = (pem ? new X509Certificate(pem) : old).validToDate.toISOString();
    certificates.push({ file, spiffeId: spiffeIdIn(old), expires, renewed: pem !== undefined, skipped });
  }
  if (!renew) await writeOutput(context, flags.export, eligible);
  const rows = certificates.map(({ file, expires, skipped }) => [
    file,
    expires.slice(0, 10),
    skipped ? `skipped: ${skipped}` : renew ? 'renewed' : 'exported',
  ]);
  await write(
    flags.export === '-' ? context.stderr : context.stdout,
    flags.json ? json({ certificates }) : table(['CERTIFICATE', 'EXPIRES', 'RESULT'], rows),
  );
  if (certificates.every(({ skipped }) => skipped))
    throw new CliError(EXIT.failed, 'no certificate was renewed');
  if (failure !== undefined && certificates.some(({ skipped }) => skipped === UNCHECKED))
    throw new CliError(EXIT.failed, `cannot check which identities are removed or frozen: ${failure}`, {
      advice: 'with the broker running on its renewed certificate, run this command again',
    });
}

async function renewer(
  context: CliContext,
  flags: RenewFlags,
  { trustBundle }: LastmileConfig,
): Promise<(old: X509Certificate) => Promise<string | undefined>> {
  if (flags.import === undefined) {
    const ca = await openCa(context, flags);
    return (old) => ca.renew(old, flags.days);
  }
  const offered = await readCertificates(context, flags.import);
  const roots = trustBundle === undefined ? [] : await readCertificates(context, trustBundle);
  const now = new Date();
  return async (old) =>
    offered
      .find(
        (next) =>
          next.subjectAltName === old.subjectAltName &&
          next.publicKey.equals(old.publicKey) &&
          next.serialNumber !== old.serialNumber &&
          old.validFromDate <= next.validFromDate &&
          next.validFromDate <= now &&
          now < next.validToDate &&
          roots.some((root) => [old, next].every((one) => isIssuedBy(one, root.toString()))),
      )
      ?.toString();
}

/** Returns the broker's certificate and those of the client profiles, by file. */
function instanceCertificates(
  context: CliContext,
  { directory, broker }: LastmileConfig,
): Map<string, X509Certificate> {
  const found = new Map<string, X509Certificate>();
  const add = (file: string | undefined) =>
    file && found.set(resolve(directory, file), readCertificate(resolve(directory, file)));
  add(broker.certificate);
  for (const profile of globSync('client/*.json', { cwd: directory }).sort()) {
    try {
      add(JSON.parse(readTextSync(resolve(directory, profile))).certificate);
    } catch (error) {
      context.warn?.(`skipping ${profile}: ${messageOf(error)}`);
    }
  }
  return found;
}

/** The failures that a stopped broker or an expired certificate causes. Any other failure stops the renewal. */
const CANNOT_ASK = ['BROKER_UNREACHABLE', 'BROKER_UNTRUSTED', 'SVID_EXPIRED'];
const UNCHECKED = 'the broker must confirm its access';

/** Asks the broker who still has access. Renewal changes a certificate's fingerprint, so it would evade a freeze. */
async function eligibility(
  context: CliContext,
  flags: ConnectionFlags,
  { policy: file, administrators, trustDomain }: LastmileConfig,
): Promise<{ refusal(certificate: X509Certificate): string | undefined; failure?: string }> {
  const answer = await withControlClient(context, flags, async (client) => ({
    ...(await client.admin('GetPolicy', {})),
    ...(await client.admin('ListFreezes', {})),
  })).catch((error: unknown) =>
    error instanceof LastmileError && CANNOT_ASK.includes(error.reason) ? error : Promise.reject(error),
  );
  if (answer instanceof LastmileError)
    return {
      failure: answer.message,
      // An administrator whose certificate has expired cannot ask.
      refusal: (one) =>
        administrators.includes(spiffeIdIn(one)) && one.validToDate < new Date() ? undefined : UNCHECKED,
    };
  const { loaded } = loadedPolicy(answer.content, { file, administrators, trustDomain, isInForce: true });
  const policy = compileLoadedPolicy(loaded, '');
  return {
    refusal(certificate) {
      const spiffeId = spiffeIdIn(certificate);
      const digests = certificate.ca
        ? []
        : suspectsIn('credential', certificate.raw).flatMap(({ name, aliases = [] }) => [name, ...aliases]);
      if (answer.freezes.some(({ subject }) => subject === spiffeId || digests.includes(subject)))
        return 'it is frozen';
      const hasAccess = administrators.includes(spiffeId) || hasPolicyAccess(policy, spiffeId, Date.now());
      return hasAccess ? undefined : 'the policy gives it no access';
    },
  };
}
