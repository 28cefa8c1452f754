/** Finds the key versions that a compromise affected, their users, and whether they have been replaced. */

import { isLogKeyName, RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { ENCRYPTING, operationsIssuing, operationsReturning } from '../../../policy/operations.ts';
import { advice, mention } from '../../common/advice.ts';
import { isWithdrawn, type KeyState } from '../../keys/key-state.ts';
import { type Tally, tally } from './activity.ts';
import { cite, type LogSnapshot, RELEASED, regroup, spanOf, sumOf } from './log-snapshot.ts';
import type { AffectedKey, Window } from './report.ts';
import type { ResolvedSuspect } from './suspects.ts';

type Harm = AffectedKey['harm'];
export type HarmedVersion = Pick<AffectedKey, 'key' | 'version' | 'harm'>;
type State = NonNullable<AffectedKey['state']>;

/** Ordered by severity, worst first. */
const HARMS: readonly Harm[] = ['exposed', 'misused', 'issued', 'data-lost'];
/** These return no secret and no output over chosen content. All others, including future ones, count as harmful. */
const HARMLESS = [...operationsReturning('verdict'), 're-encrypt'];
const LESSER_HARMS = new Map<string, Harm>([
  ...[...operationsReturning('plaintext', 'data-key')].map((name) => [name, 'data-lost'] as const),
  ...operationsIssuing('certificate', 'token').map((name) => [name, 'issued'] as const),
]);

export function needsWithdrawal(harm: Harm): boolean {
  return harm === 'exposed' || harm === 'misused';
}

export function byHarm(a: HarmedVersion, b: HarmedVersion): number {
  return HARMS.indexOf(a.harm) - HARMS.indexOf(b.harm) || a.key.localeCompare(b.key) || a.version - b.version;
}

/** Keeps the worst harm of each version, and returns the worst versions first. */
export function worstHarms(found: readonly HarmedVersion[]): HarmedVersion[] {
  const byVersion = Map.groupBy(found.toSorted(byHarm), ({ key, version }) => `${key}@${version}`);
  return [...byVersion.values()].flatMap((same) => same.slice(0, 1));
}

/** Adds each version's state, and its uses in this log. */
export async function affectedKeys(
  snapshot: LogSnapshot,
  harmed: readonly HarmedVersion[],
): Promise<AffectedKey[]> {
  if (harmed.length === 0) return [];
  const names = [...new Set(harmed.map(({ key }) => key))];
  const { groups } = await snapshot.count(
    [{ key: names }, RELEASED],
    ['version', 'operation', 'key', 'workload'],
  );
  const byVersion = Map.groupBy(groups, ({ values: [version, , key] }) => `${key}@${version}`);
  const byKey = Map.groupBy(groups, ({ values }) => values[2]);
  const wallets = await snapshot.count([{ key: names, algorithm: 'ES256K' }, RELEASED], ['key']);
  const states = await statesOf(snapshot, names);
  // The log key has no uses, so a key with the renewal CA's name that has some is the renewal CA.
  const isAmbiguous = names.includes(RENEWAL_CA_KEY) && !byKey.has(RENEWAL_CA_KEY);
  const logKey = isAmbiguous ? await logKeyOf(snapshot) : undefined;
  return harmed.map(({ key, version, harm }) => {
    const uses = byVersion.get(`${key}@${version}`) ?? [];
    const state = states.get(key)?.get(version);
    const [next] = [...(states.get(key) ?? [])]
      .filter(([other, { name }]) => other > version && name === 'active')
      .sort(([one], [other]) => other - one);
    const standing = standingOf((state?.name ?? 'active') as KeyState, next !== undefined);
    if (state !== undefined && standing === 'withdrawn' && needsWithdrawal(harm)) {
      snapshot.relyOn({ kind: 'withdrawal', subject: `${key}@${version}` }, [state]);
    }
    return {
      key,
      version,
      harm,
      standing,
      state,
      successor: next && { version: next[0], ...cite(next[1], next[1].origin) },
      operations: [...new Set(byKey.get(key)?.map(({ values }) => values[1]!))].sort(),
      ...(wallets.groups.some(({ values }) => values[0] === key) && { isSecp256k1: true as const }),
      ...(isLogKeyName(key, logKey) && { isLogKey: true as const }),
      dependents: regroup(uses, (values) => values.slice(3))
        .map((group) => ({ workload: group.values[0]!, ...spanOf(group) }))
        .sort((one, other) => other.lastLeaf - one.lastLeaf),
      ciphertexts: sumOf(uses.filter(({ values }) => ENCRYPTING.has(values[1]!))),
    };
  });
}

/** No entry records `audit.key`, but the log key is self-tested like any key. The renewal CA never exists without it. */
async function logKeyOf(snapshot: LogSnapshot): Promise<string> {
  const { groups } = await snapshot.count([{ kind: 'key-proof' }], ['key']);
  const names = groups.flatMap(({ values }) => values);
  return names.find((name) => isLogKeyName(name, undefined)) ?? RENEWAL_CA_KEY;
}

export async function harmedVersions(
  snapshot: LogSnapshot,
  resolved: readonly ResolvedSuspect[],
  all: Tally,
  window: Window,
): Promise<HarmedVersion[]> {
  const harmed: HarmedVersion[] = [];
  const add = ([key, version]: readonly string[], harm: Harm): void => {
    if (key && version) harmed.push({ key, version: Number(version), harm });
  };
  for (const { key, version, operation, outcome } of all.versionUses)
    if (outcome !== 'failed' && !HARMLESS.includes(operation))
      add([key, version], LESSER_HARMS.get(operation) ?? 'misused');

  for (const { suspect, filter, held } of resolved) {
    if (held === undefined) continue;
    snapshot.notes.add(
      'an attacker who holds a key or token can use it without the broker: such uses have no audit entry',
    );
    if (snapshot.coverage.prunedBefore > 0)
      snapshot.gaps.add(
        'keys and ciphertexts that appear only in pruned entries are also exposed, but are not listed',
      );
    if (snapshot.missingPredecessor !== undefined) {
      snapshot.gaps.add(
        advice`keys and ciphertexts that only the predecessor log ${snapshot.missingPredecessor} records are exposed too: run ${mention('audit impact --also DIR')} with a copy of that log`,
      );
    }
    // Every key is self-tested on a token before its first use there, so these entries also reveal unused keys.
    const proofs = await snapshot.count(
      [{ kind: 'key-proof', until: window.until }, held],
      ['key', 'version'],
    );
    for (const { values } of proofs.groups) add(values, 'exposed');
    const { versionUses } = resolved.length === 1 ? all : await tally(snapshot, [filter, window]);
    // A re-encryption names a second version, which is not exposed with the first.
    const only = suspect.kind === 'key' ? suspect.name.split('@')[1] : undefined;
    for (const { key, version } of versionUses)
      if (only === undefined || version === only) add([key, version], 'exposed');
  }
  return worstHarms(harmed);
}

/** Reads each version's state from `settings`, which every entry that completes a change records. */
async function statesOf(snapshot: LogSnapshot, key: readonly string[]) {
  const states = new Map<string | undefined, Map<number, State>>(key.map((name) => [name, new Map()]));
  for (const { origin, entry } of (
    await snapshot.everywhere([{ kind: 'method', key, performed: 'yes' }])
  ).reverse()) {
    const { version, state } = (entry.detail?.['settings'] ?? {}) as { version?: unknown; state?: unknown };
    const versions = states.get(entry.key);
    if (typeof version === 'number' && typeof state === 'string' && versions?.get(version)?.name !== state)
      versions?.set(version, { name: state, ...cite(entry, origin) });
  }
  return states;
}

function standingOf(state: KeyState, hasSuccessor: boolean): AffectedKey['standing'] {
  if (isWithdrawn(state)) return 'withdrawn';
  if (state === 'suspended') return state;
  if (hasSuccessor) return 'replaced';
  return state === 'deactivated' ? 'retired' : 'in-use';
}
