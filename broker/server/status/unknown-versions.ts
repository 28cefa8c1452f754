/** Builds status warnings for key versions that the tokens have and the catalog lacks. */

import { lastmile } from '../../common/command-hint.ts';
import type { UnknownVersions } from '../../keys/unknown/unknown-versions.ts';
import { listed } from './token-warnings.ts';

export function unknownVersionWarnings(
  unknown: Pick<UnknownVersions, 'alerts' | 'failedListings'>,
  isCluster = false,
): readonly string[] {
  const failures = unknown
    .failedListings()
    .map(
      ({ token, why }) =>
        `cannot list token ${token} to find unknown key versions, which may hold scheduled rotations: ${why}; ${lastmile`keys unknown`} tries again`,
    );
  const keys = [...unknown.alerts().keys()];
  if (keys.length === 0) return failures;
  // Only the member that was creating the object knows that it is a leftover.
  const otherCause = isCluster
    ? "; if another member's status reports an interrupted operation with the same CKA_ID, that operation left the version"
    : '';
  return [
    `the tokens have unknown versions of ${listed(keys)}: if this broker's data was reverted or restored, freezes and guess counts may be lost too; a newer version holds its key's scheduled rotation until you adopt or dismiss it with ${lastmile`keys unknown`}${otherCause}`,
    ...failures,
  ];
}
