/** Recognises the client files whose certificate `workload remove` has ended, so that a new client never gets them. */

import type { KeyObject, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { messagesOf } from '../../../audit/history/verdict.ts';
import { firstEntries } from '../../../audit/query/queries.ts';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { pemSourceExists } from '../../../common/text/secret-path.ts';
import { credentialKeyOf } from '../../../identity/credential-key.ts';
import { isCreatedByInit } from '../../../identity/x509/bootstrap-root.ts';
import { parseCertificate } from '../../../identity/x509/certificate.ts';
import { ORIGIN_OID } from '../../../identity/x509/lineage.ts';
import { cutOffsIn } from '../../../state/cut-offs.ts';
import { withHistory } from '../../investigation/query/open-history.ts';
import type { CliContext } from '../../shared/context.ts';
import type { Profile } from '../../shared/profile.ts';
import type { Eligibility } from '../ca/authority/eligibility.ts';
import { readCertificate, spiffeIdIn } from '../ca/authority/identity-files.ts';
import type { FileFlags } from './flags.ts';
import { type SuppliedKey, suppliedKey } from './frozen-key.ts';
import { type Instance, rulePrefix } from './instance.ts';

type Freezes = Eligibility['freezes'];

interface FormerClient {
  readonly spiffeId: string;
  readonly freezes: Freezes;
  readonly removed: readonly string[];
}

/** Returns the time of the workload's latest removal, in milliseconds. */
export function lastRemoval(freezes: Freezes, spiffeId: string): number | undefined {
  const times = cutOffsIn(freezes, spiffeId).flatMap(({ time, isRemoval }) =>
    isRemoval ? Date.parse(time) : [],
  );
  return times.length === 0 ? undefined : Math.max(...times);
}

/** Returns undefined if there is no certificate, or it is from an outside issuer. */
export function ownCertificate(source: string | undefined): X509Certificate | undefined {
  if (source === undefined || !pemSourceExists(source)) return undefined;
  const certificate = readCertificate(source);
  if (isCreatedByInit({ subject: certificate.issuer })) return certificate;
  return parseCertificate(certificate.raw).extensions.has(ORIGIN_OID) ? certificate : undefined;
}

/**
 * Returns the files to delete, with the key first, so that an interrupted run cannot leave it alone.
 * Leaves any file that the profile names, but that no command would have created for this name.
 * @param spiffeId the ID that the name has if its files do not say
 */
export function removedFiles(
  instance: Instance,
  freezes: Freezes,
  { name, spiffeId, profile }: { name: string; spiffeId: string; profile: Profile | undefined },
): string[] {
  const at = (file: string): string => join(instance.config.directory, file);
  const source = profile ? profile.certificate : at(`client/${name}.pem`);
  if (source === undefined) return [];
  const isDevelopment = source === at(`pki/${name}.crt`);
  const pair = isDevelopment
    ? [`pki/${name}.key`, `pki/${name}.crt`]
    : [`client/${name}_key.pem`, `client/${name}.pem`];
  const files = [...pair, `client/${name}.json`].map(at).filter((file) => existsSync(file));
  if (pemSourceExists(source)) return isEnded(freezes, ownCertificate(source)) ? files : [];
  const isInUse = instance.rules.some(({ id }) => id.startsWith(rulePrefix(name)));
  return isInUse || lastRemoval(freezes, profile?.spiffeId ?? spiffeId) === undefined ? [] : files;
}

function isEnded(freezes: Freezes, certificate: X509Certificate | undefined): boolean {
  if (certificate === undefined) return false;
  const removedAt = lastRemoval(freezes, spiffeIdIn(certificate));
  return removedAt !== undefined && certificate.validFromDate.getTime() <= removedAt;
}

/** @throws CliError if the ended certificate's file or the audit log shows that the removed workload had this key */
export async function refuseRemovedKey(
  context: CliContext,
  flags: FileFlags,
  client: FormerClient,
  { publicKey, source }: SuppliedKey,
): Promise<void> {
  const certificate = client.removed.find((file) => /(?<!_key)\.(pem|crt)$/.test(file));
  const isInFile = certificate !== undefined && publicKey.equals(readCertificate(certificate).publicKey);
  const isOld = isInFile || (await wasUsedBeforeRemoval(context, flags, client, publicKey));
  if (!isOld) return;
  throw new CliError(EXIT.failed, `${source} has the key of the removed workload, so nothing was changed`, {
    advice: 'repeat the command with a new key',
  });
}

/** Warns and returns false if the caller cannot read the logs. The ended certificate is refused in any case. */
async function wasUsedBeforeRemoval(
  context: CliContext,
  flags: FileFlags,
  { spiffeId: workload, freezes }: FormerClient,
  publicKey: KeyObject,
): Promise<boolean> {
  const removedAt = lastRemoval(freezes, workload);
  if (removedAt === undefined) return false;
  const until = new Date(removedAt).toISOString();
  const filter = { workload, until, credentialKey: credentialKeyOf(publicKey) };
  const warn = (why: string) =>
    context.warn?.(`cannot check whether the removed workload had this key: ${why}`);
  try {
    const { found, gaps } = await withHistory(context, flags, undefined, ({ history }) =>
      history.ask((log) => firstEntries(log, filter, { limit: 1 }), { about: 'all-entries' }),
    );
    if (found.entries.length > 0) return true;
    for (const message of messagesOf(gaps)) warn(message);
    return false;
  } catch (error) {
    warn(messageOf(error));
    return false;
  }
}

/** Returns the step that deletes the files. Keeps `keyFile` if the holder has put the key of their CSR there. */
export async function planDiscard(
  removed: readonly string[],
  keyFile: string,
  supplied: SuppliedKey | undefined,
): Promise<() => Promise<void>> {
  const inFile = supplied && removed.includes(keyFile) ? await suppliedKey(keyFile) : undefined;
  const isNewKey = inFile !== undefined && supplied?.publicKey.equals(inFile.publicKey);
  return async () => {
    for (const file of removed) {
      if (file !== keyFile || !isNewKey) await rm(file, { force: true });
    }
  };
}
