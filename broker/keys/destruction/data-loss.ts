/** Uses the audit logs of all brokers to find the data that destroying a key version would lose. */

import type { VersionUses } from '../../audit/entry/version-use.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { expiryTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import { overridesOf, type RefusedDecryption } from '../../state/tables/destruction-marks.ts';
import type { DestructionRow } from '../../state/tables/destruction-rows.ts';
import { uncountedReason } from '../cluster/former-uses.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import {
  type LoggedUses,
  type Outstanding,
  outstandingOf,
  sharingReason,
  type UncountedMember,
} from '../consumers/outstanding-ciphertexts.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { outputOfVersion } from '../rotation/version-output.ts';
import type { CountGap, Evidence, LogEvidence } from './log-evidence.ts';

export interface CountSources {
  readonly logEvidence: Pick<LogEvidence, 'of' | 'ownGaps'>;
  readonly reader: LoggedUses;
  readonly sharedUses?: Pick<SharedUses, 'usesAtPeers' | 'outstanding' | 'uncounted'> | undefined;
}

export interface DataLossSources extends CountSources {
  readonly reader: LoggedUses & VersionUses;
  readonly clock: Pick<ScheduleClock, 'now' | 'outvotedByMs'>;
}

/** The losses that a requester accepts. */
export interface AcceptedLoss {
  readonly abandoned: number;
  /** The former members whose uncounted ciphertexts may be lost too. */
  readonly without?: readonly string[];
  /** Accepts every gap that the count has now. */
  readonly despiteGaps?: boolean;
}

/** `gaps` includes the uncounted members. @throws errors from the audit log; Failure if a peer does not respond */
export async function outstandingIn(
  { reader, sharedUses, logEvidence }: CountSources,
  version: KeyVersion,
  signal: AbortSignal,
): Promise<Outstanding & Evidence> {
  const counted = await (sharedUses?.outstanding(version, signal) ?? outstandingOf(reader, version, signal));
  // Ask after the count, which can take long.
  const evidence = await logEvidence.of(version, signal);
  // A member that was removed since the count has given no evidence.
  const former = version.purpose === 'encrypt' ? await sharedUses?.uncounted(version) : [];
  const members = [...memberGaps(counted.uncounted), ...memberGaps(former)];
  const byOrigin = new Map(members.map((gap) => [gap.id, gap]));
  return { ...counted, ...evidence, gaps: [...byOrigin.values(), ...evidence.gaps] };
}

export function memberGaps(uncounted: readonly UncountedMember[] = []): CountGap[] {
  return uncounted.map((member) => ({ id: member.origin, reason: uncountedReason(member) }));
}

export function reasonsOf(gaps: readonly CountGap[]): string {
  return [...new Set(gaps.map(({ reason }) => reason))].join('; ');
}

/** @throws Failure CONFLICT if the count has a gap that `without` does not name */
export function requireComplete(
  { name, version }: KeyVersion,
  gaps: readonly CountGap[],
  without: readonly string[],
): void {
  const open = gaps.filter(({ id }) => !without.includes(id));
  if (open.length === 0) return;
  throw new Failure(
    'CONFLICT',
    `${name}@${version} may have ciphertexts, because ${reasonsOf(open)}. Re-encrypt all your data. Then, to accept the loss of any that remain, destroy the version with --despite-gaps`,
  );
}

/**
 * Returns the gaps that the request accepts.
 * @throws Failure CONFLICT unless exactly the accepted ciphertexts, and no valid JWT or certificate, would be lost
 */
export async function checkDataLoss(
  current: KeyVersion,
  { abandoned, without = [], despiteGaps = false }: AcceptedLoss,
  sources: DataLossSources,
  signal: AbortSignal,
): Promise<CountGap[]> {
  const { reader, sharedUses, clock } = sources;
  const id = `${current.name}@${current.version}`;
  const isTrusted = current.compromisedAt === '';
  const elsewhere = isTrusted && sharedUses ? await sharedUses.usesAtPeers([current], 'listed') : [];
  // The public key is withdrawn from verifiers as soon as destruction is scheduled.
  const { expiresAt } = outputOfVersion(current, [...(await reader.versionUses(current.name)), ...elsewhere]);
  if (isTrusted && expiresAt > expiryTime(clock)) {
    throw new Failure(
      'CONFLICT',
      `a JWT or certificate of ${id} is valid until ${new Date(expiresAt).toISOString()}: wait until then, or revoke the version with ${lastmile`keys compromise ${id} --reason '…'`}`,
    );
  }
  const outstanding = await outstandingIn(sources, current, signal);
  const { total, movedElsewhere = 0, uncounted = [], gaps } = outstanding;
  if (!despiteGaps) requireComplete(current, gaps, without);
  const needless = without.find((named) => !uncounted.some(({ origin }) => origin === named));
  if (needless !== undefined) {
    throw new Failure('CONFLICT', `the count for ${id} does not lack ${needless}: omit --without`);
  }
  if (total === abandoned) return gaps;
  const sharing = sharingReason(outstanding);
  if (sharing !== '') {
    throw new Failure('CONFLICT', `${id} counts ${total} ciphertexts, and there may be more: ${sharing}`);
  }
  const atMost =
    movedElsewhere === 0 ? '' : ` (up to ${movedElsewhere} of them were re-encrypted at another broker)`;
  throw new Failure(
    'CONFLICT',
    total === 0
      ? `${id} has no outstanding ciphertexts: do not abandon any`
      : `${total} ciphertexts would be lost with ${id}${atMost}: see ${lastmile`keys outstanding ${id}`}, and re-encrypt them, or abandon exactly ${total}`,
  );
}

/** The last check, after the waiting period. @throws Failure CONFLICT if more may be lost than the row accepts */
export function requireAcceptedLoss(
  version: KeyVersion,
  row: DestructionRow,
  { total, gaps, refused, tooOld }: Outstanding & Evidence,
): void {
  const { without, despiteReads } = overridesOf(row);
  if (tooOld.length > 0) throw new Failure('CONFLICT', upgradeAdvice(tooOld));
  if (refused !== undefined && !despiteReads) throw stillRead(refused);
  requireComplete(version, gaps, without);
  if (total <= row.abandoned) return;
  const text = `${total} ciphertexts would be lost, but only ${row.abandoned} are abandoned: resume the version`;
  throw new Failure('CONFLICT', text);
}

export function stillRead({ workload, at }: RefusedDecryption): Failure {
  return new Failure(
    'CONFLICT',
    `it is still read: ${workload} was refused a decryption at ${at}. Resume the version and re-encrypt that data, or resume it and destroy it again with --despite-reads`,
  );
}

export function upgradeAdvice(tooOld: Evidence['tooOld']): string {
  return `upgrade ${tooOld.join(', ')}, because releases before 0.6.0 report neither lost audit entries nor refused decryptions`;
}
