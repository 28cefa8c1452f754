/** Keeps a signing version while one of its JWTs or certificates may be valid, unless the version is compromised. */

import type { VersionUses } from '../../audit/entry/version-use.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { expiryTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import { Blocked } from '../blockers/blocker.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { outputOfVersion } from '../rotation/version-output.ts';

export interface OutputSources {
  readonly reader: VersionUses;
  readonly sharedUses: Pick<SharedUses, 'usesAtPeers' | 'awaitedLog'>;
  readonly clock: ScheduleClock;
}

/**
 * The first check, because scheduling a destruction withdraws the public key from verifiers.
 * @throws Failure CONFLICT if a JWT or certificate may be valid; see also `SharedUses.usesAtPeers`
 */
export async function requireExpired(version: KeyVersion, sources: OutputSources): Promise<void> {
  const fact = await describeValidOutput(version, sources, 'listed');
  if (fact === undefined) return;
  const revoke = lastmile`keys compromise ${idOf(version)} --reason '…'`;
  throw new Failure('CONFLICT', `${fact}: wait until then, or revoke the version with ${revoke}`, {
    because: 'data-at-risk',
  });
}

/**
 * The last check, which finds the output in a final log that was recorded during the waiting period.
 * A member that is down now has answered the first check. @throws see `requireExpired`
 */
export async function requireStillExpired(version: KeyVersion, sources: OutputSources): Promise<void> {
  const fact = await describeValidOutput(version, sources, 'live');
  if (fact === undefined) return;
  const advice = '. The destruction continues then. If verifiers need the public key, resume the version';
  throw new Blocked({ id: 'key-change-blocked', fact, advice });
}

/** @throws Failure CONFLICT while the log of a former member that may have signed with the version is awaited */
export async function requireFinalLogs(version: KeyVersion, { sharedUses }: OutputSources): Promise<void> {
  if (!isTrustedSigner(version)) return;
  const awaited = await sharedUses.awaitedLog(version);
  if (awaited === undefined) return;
  const fact = `${idOf(version)} may have a valid JWT or certificate, because ${awaited.fact}`;
  throw new Blocked({ ...awaited, fact });
}

/** Returns undefined if all output has expired. @throws see `requireFinalLogs` and `SharedUses.usesAtPeers` */
async function describeValidOutput(
  version: KeyVersion,
  sources: OutputSources,
  peers: 'listed' | 'live',
): Promise<string | undefined> {
  const { reader, sharedUses, clock } = sources;
  if (version.compromisedAt !== '') return undefined;
  const elsewhere = await sharedUses.usesAtPeers([version], peers);
  // Ask after the query, which skips a member that is removed meanwhile.
  await requireFinalLogs(version, sources);
  const { expiresAt } = outputOfVersion(version, [...(await reader.versionUses(version.name)), ...elsewhere]);
  if (expiresAt <= expiryTime(clock)) return undefined;
  return `a JWT or certificate of ${idOf(version)} is valid until ${new Date(expiresAt).toISOString()}`;
}

function isTrustedSigner({ purpose, compromisedAt }: KeyVersion): boolean {
  return purpose === 'sign' && compromisedAt === '';
}

function idOf({ name, version }: KeyVersion): string {
  return `${name}@${version}`;
}
