/** Follows a credential's key to every certificate and issued credential that shares it, across all logs. */

import { evidenceOf } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { advice, mention } from '../../common/advice.ts';
import { type Freezes, frozenKeysOf } from './freezes.ts';
import { type LogSnapshot, spanOf, sumOf } from './log-snapshot.ts';
import type { Span, Suspect, Window } from './report.ts';

/** All traced credentials must fit in one query. */
export const MAX_CREDENTIALS = 10_000;

export interface SeenCredential extends Span {
  readonly credential: string;
  readonly workload: string;
  /** Undefined if none of the selected entries records it. */
  readonly key: string | undefined;
  readonly snapshot: LogSnapshot;
}

export interface FollowedKey {
  /** Empty if the key is unknown. Undefined for evidence that has none, such as a token. */
  readonly keys: readonly string[] | undefined;
  /** The suspect's own digests, then those of the other credentials with its key. */
  readonly credentials: readonly string[];
}

/** Returns the credentials of the matching entries. A key that one entry records applies to the credential in every log. */
export async function credentialsIn(
  snapshots: readonly LogSnapshot[],
  filter: Filter,
): Promise<SeenCredential[]> {
  const keys = new Map<string, string>();
  const seen: Omit<SeenCredential, 'key'>[] = [];
  for (const snapshot of snapshots) {
    for (const group of (await snapshot.count([filter], ['credential', 'workload', 'credentialKey']))
      .groups) {
      const [credential, workload = '', key] = group.values;
      if (!credential) continue;
      if (key) keys.set(credential, key);
      seen.push({ credential, workload, snapshot, ...spanOf(group) });
    }
  }
  return seen.map((one) => ({ ...one, key: keys.get(one.credential) }));
}

/** Records a gap in each log where the key's workload has entries that may or may not be the key's. */
export async function followKey(
  snapshots: readonly LogSnapshot[],
  suspect: Suspect,
  freezes: Freezes,
  window: Window,
): Promise<FollowedKey> {
  const own = [suspect.name, ...(suspect.aliases ?? [])];
  const direct = await presentersOf(snapshots, own);
  if (direct === undefined) return { keys: undefined, credentials: own };
  const known = distinct([suspect.publicKey, ...frozenKeysOf(own, freezes), ...direct.map(({ key }) => key)]);
  // The name may itself be the digest of a key.
  const sharing = await credentialsIn(snapshots, { credentialKey: [suspect.name, ...known] });
  const keys = distinct([...known, ...sharing.map(({ key }) => key)]);
  const credentials = newestCredentials(own, sharing);
  const workload = distinct([suspect.holder, ...[...direct, ...sharing].map((one) => one.workload)]);
  await noteUnattributed(snapshots, { workload, not: { credential: credentials } }, keys, window);
  return { keys, credentials };
}

/** Returns `first` and the digests of `seen`, and records a gap if they do not fit in a query. */
export function newestCredentials(first: readonly string[], seen: readonly SeenCredential[]): string[] {
  const newest = seen.toSorted((one, other) => other.lastAt.localeCompare(one.lastAt));
  const all = distinct([...first, ...newest.map(({ credential }) => credential)]);
  if (all.length > MAX_CREDENTIALS)
    seen[0]?.snapshot.gaps.add(
      `of ${all.length} related credentials, only the last ${MAX_CREDENTIALS} were traced`,
    );
  return all.slice(0, MAX_CREDENTIALS);
}

/**
 * Returns the credentials that have the key of these digests, which a derived login does not. Undefined for evidence
 * such as a token, whose theft does not disclose the key of a caller that presented it.
 */
async function presentersOf(
  snapshots: readonly LogSnapshot[],
  digests: readonly string[],
): Promise<SeenCredential[] | undefined> {
  const seen = await credentialsIn(snapshots, { credential: digests });
  const itself = seen.filter(({ credential }) => digests.includes(credential));
  if (itself.length > 0) return itself;
  const [first] = seen.toSorted((one, other) => one.firstAt.localeCompare(other.firstAt));
  if (first === undefined) return [];
  const [entry] = await first.snapshot.entries([{ evidence: digests }], 1, first.firstLeaf + 1);
  const evidence = entry && evidenceOf(entry)?.find(({ digest }) => digests.includes(String(digest)));
  return evidence?.kind === 'x509-svid' ? [first] : undefined;
}

async function noteUnattributed(
  snapshots: readonly LogSnapshot[],
  others: Filter,
  keys: readonly string[],
  { since, until }: Window,
): Promise<void> {
  // A summary of repeated denials may have no key, and the first denial has an entry of its own.
  const allOf = [others, { not: { kind: 'refusals' } }];
  const seen = await credentialsIn(snapshots, { allOf, since, until });
  const doubtful = seen.filter(({ key }) => key === undefined || keys.length === 0);
  const cause =
    keys.length === 0
      ? "this credential's key is not in the log: pass the certificate file, or"
      : 'their entries record no key:';
  for (const [snapshot, ofLog] of Map.groupBy(doubtful, (one) => one.snapshot)) {
    for (const [workload, rows] of Map.groupBy(ofLog, (one) => one.workload)) {
      snapshot.gaps.add(
        advice`${String(sumOf(rows))} of the entries of ${workload} cannot be attributed, because ${cause} run ${mention('audit impact --workload ID')} too`,
      );
    }
  }
}

export function distinct(values: readonly (string | undefined)[]): string[] {
  return [...new Set(values.filter((value) => value !== undefined))];
}
