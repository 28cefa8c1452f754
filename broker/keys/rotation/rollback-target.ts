/** Chooses the version that a rollback makes the default, and refuses one that would leave the key unusable. */

import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import type { MinDecryptVersions } from '../lifecycle/min-decrypt-versions.ts';
import { isImported } from '../provenance.ts';

interface Sources {
  readonly catalog: Pick<KeyCatalog, 'versions'>;
  readonly minDecrypt?: Pick<MinDecryptVersions, 'rejectionReason'>;
}

/** Returns the newest active version before `next`. @throws Failure CONFLICT if there is none, or it can no longer encrypt */
export function rollbackTarget(next: KeyVersion, { catalog, minDecrypt }: Sources): KeyVersion {
  const key = next.name;
  const before = catalog
    .versions(key)
    .findLast(({ version, state }) => version < next.version && state === 'active');
  if (before === undefined) {
    throw new Failure(
      'CONFLICT',
      `no earlier version of ${key} is active, so the rotation cannot be rolled back`,
      { because: 'key-state' },
    );
  }
  const refusal = (why: string): Failure =>
    new Failure('CONFLICT', `the rotation of ${key} cannot be rolled back: ${why}`, { because: 'key-state' });
  // An imported version never encrypted here, so a rollback to it only undoes the start of a migration.
  if (before.decryptOnly && !isImported(before)) {
    const rotate = lastmile`keys rotate ${key} --reason '…'`;
    throw refusal(
      `version ${before.version} only decrypts; ${rotate} replaces version ${next.version} instead`,
    );
  }
  // A version that was suspended when the minimum rose can be active again.
  const tooOld = minDecrypt?.rejectionReason(before);
  if (tooOld !== undefined) throw refusal(tooOld.message);
  return before;
}
