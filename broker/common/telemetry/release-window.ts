/**
 * Decides which releases may run beside this build: in one cluster, or as the two sides of a live upgrade or rollback.
 * This build has no code for an older one, which would ignore some of its restrictions without a sign.
 */

import { VERSION } from './version.ts';

export const SKIP_A_RELEASE = 'docs/guides/upgrade.md#skip-a-release';

interface Release {
  readonly major: number;
  readonly minor: number;
}

/**
 * Returns undefined if `version` is this build's release or an adjacent one. Otherwise it describes that version,
 * completing "the other broker is …". Patch numbers do not count.
 */
export function outsideWindow(version: unknown, own: string = VERSION): string | undefined {
  const other = releaseOf(version);
  if (other === undefined) return 'of an unknown release, because its version is missing or unreadable';
  const ours = releaseOf(own);
  if (ours !== undefined && isAdjacent(ours, other)) return undefined;
  return `release ${version}, which is not adjacent to ${own}`;
}

function isAdjacent(own: Release, other: Release): boolean {
  if (other.major === own.major) return Math.abs(other.minor - own.minor) <= 1;
  // Only the first release of a major version can know which release preceded it, so that one decides.
  return other.major === own.major + 1 && other.minor === 0;
}

function releaseOf(version: unknown): Release | undefined {
  if (typeof version !== 'string') return undefined;
  const match = /^(\d+)\.(\d+)\.\d+(?:[-+][\w.+-]{1,64})?$/.exec(version);
  if (match === null) return undefined;
  return { major: Number(match[1]), minor: Number(match[2]) };
}
