/** Uses the audit logs of all brokers to find the data that destroying a key version would lose. */

import type { VersionUses } from '../../audit/entry/version-use.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { uncountedReason } from '../cluster/former-uses.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import {
  type LoggedUses,
  type Outstanding,
  outstandingOf,
  sharingReason,
} from '../consumers/outstanding-ciphertexts.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { outputOfVersion } from '../rotation/version-output.ts';

export interface DataLossSources {
  readonly reader: LoggedUses & VersionUses;
  readonly sharedUses?: Pick<SharedUses, 'usesAtPeers' | 'outstanding' | 'uncounted'> | undefined;
  readonly clock: { readonly now: () => number };
}

/** @throws errors from the audit log; Failure if a peer does not respond */
export function outstandingIn(
  { reader, sharedUses }: DataLossSources,
  version: KeyVersion,
  signal: AbortSignal,
): Promise<Outstanding> {
  return sharedUses?.outstanding(version, signal) ?? outstandingOf(reader, version, signal);
}

/** @throws Failure CONFLICT if the count lacks a former member that `without` does not name */
export function requireCounted(
  { name, version }: KeyVersion,
  { uncounted = [] }: Pick<Outstanding, 'uncounted'>,
  without: readonly string[],
): void {
  const member = uncounted.find(({ origin }) => !without.includes(origin));
  if (member === undefined) return;
  throw new Failure(
    'CONFLICT',
    `${name}@${version} may have ciphertexts, because ${uncountedReason(member)}. To accept their loss, destroy it with --without ${member.origin}`,
  );
}

/**
 * @param without the former members whose uncounted ciphertexts may be lost too
 * @throws Failure CONFLICT unless exactly `abandoned` ciphertexts, and no valid JWT or certificate, would be lost
 */
export async function checkDataLoss(
  current: KeyVersion,
  abandoned: number,
  sources: DataLossSources,
  signal: AbortSignal,
  without: readonly string[] = [],
): Promise<void> {
  const { reader, sharedUses, clock } = sources;
  const id = `${current.name}@${current.version}`;
  const isTrusted = current.compromisedAt === '';
  const elsewhere = isTrusted && sharedUses ? await sharedUses.usesAtPeers([current], 'listed') : [];
  // The public key is withdrawn from verifiers as soon as destruction is scheduled.
  const { expiresAt } = outputOfVersion(current, [...(await reader.versionUses(current.name)), ...elsewhere]);
  if (isTrusted && expiresAt > clock.now())
    throw new Failure(
      'CONFLICT',
      `a JWT or certificate of ${id} is valid until ${new Date(expiresAt).toISOString()}: wait until then, or revoke the version with ${lastmile`keys compromise ${id} --reason '…'`}`,
    );
  const outstanding = await outstandingIn(sources, current, signal);
  const { total, movedElsewhere = 0, uncounted = [] } = outstanding;
  requireCounted(current, outstanding, without);
  const needless = without.find((named) => !uncounted.some(({ origin }) => origin === named));
  if (needless !== undefined) {
    throw new Failure('CONFLICT', `the count for ${id} does not lack ${needless}: omit --without`);
  }
  if (total === abandoned) return;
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
