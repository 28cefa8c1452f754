/** Joins the key catalog with the audit history, and decides for each key whether it is unused. */

import { isLogKeyName, RENEWAL_CA_KEY } from '../../../../../policy/names/key-name.ts';
import type { History } from '../../../../audit/history/history.ts';
import { type Gap, verdictOf } from '../../../../audit/history/verdict.ts';
import { NOT_KEY_USE } from '../../../../audit/query/denials.ts';
import { countAll, type Group } from '../../../../audit/query/queries.ts';
import { currentVersion, stateOf } from '../../../../keys/current-version.ts';
import { earliestUse, isImported } from '../../../../keys/provenance.ts';
import type { KeyVersion__Output } from '../../../../proto/gen/lastmile/v1/KeyVersion.ts';
import type { ListKeyVersionsResponse__Output as Catalog } from '../../../../proto/gen/lastmile/v1/ListKeyVersionsResponse.ts';

const NOT_LOGGED = [
  '`verify`',
  'reading or using a public key',
  'use of a cached data key',
  "the log key's signatures",
  'direct use of the HSM',
];

/** The broker signs these for itself or an operator. It signs a renewal for a workload, so that is an ordinary use. */
const BROKER_OPERATIONS: ReadonlySet<string> = new Set(['sign-crl', 'sign-csr']);

/** A reason why a key may be needed even if it has no logged use. */
export type Note = 'new' | 'refused' | 'published' | 'imported' | 'pool' | 'decrypts';

export interface KeyUsage {
  readonly key: string;
  readonly currentVersion: number | null;
  /** `unknown` replaces `unused` and `broker-only` if the history has a gap. */
  readonly status: 'unused' | 'unknown' | 'broker-only' | 'used' | 'log-key' | 'destroyed';
  /** The start of the period, or the key's creation if that is later. */
  readonly since: string;
  /** Empty if the period has no such entry. */
  readonly lastUsedAt: string;
  readonly lastBrokerUseAt: string;
  readonly lastRefusedAt: string;
  readonly notes: readonly Note[];
}

export interface Usage {
  readonly since: string;
  readonly keys: readonly KeyUsage[];
  readonly notLogged: readonly string[];
  readonly gaps: readonly Gap[];
}

type Versions = readonly KeyVersion__Output[];
type LastTimes = Pick<KeyUsage, 'lastUsedAt' | 'lastBrokerUseAt' | 'lastRefusedAt'>;

/** Needs one count of each log, however many keys and versions there are. */
export async function findUsage(history: History, catalog: Catalog, since: string): Promise<Usage> {
  const { found, gaps } = await history.ask(
    (log) => countAll(log, { kind: ['key-use', 'refusals'], since }, ['key', 'operation', 'decision']),
    { about: 'all-entries', since },
  );
  const isComplete = verdictOf(gaps, 'absence').status === 'complete';
  const groups = Map.groupBy(found.groups, ({ values: [key] }) => key);
  const pooled = new Set(
    catalog.poolKeys
      .filter(({ state }) => state === 'unclaimed' || state === 'claimed')
      .map(({ key }) => key),
  );
  // A broker that names no log key has no renewal CA.
  const logKey = catalog.logKey || RENEWAL_CA_KEY;
  const keys = [...Map.groupBy(catalog.keys, ({ key }) => key)].map(([key, versions]): KeyUsage => {
    const times = lastTimes(groups.get(key) ?? []);
    const [createdAt = ''] = versions.map(earliestUse).sort();
    const isNew = createdAt > since;
    const notes: Note[] = [];
    if (isNew) notes.push('new');
    if (times.lastRefusedAt !== '') notes.push('refused');
    if (pooled.has(key)) notes.push('pool');
    const remaining = versions.filter((one) => stateOf(one) !== 'destroyed');
    return {
      key,
      currentVersion: currentVersion(versions)?.version ?? null,
      status: isLogKeyName(key, logKey) ? 'log-key' : statusOf(remaining, times, isComplete),
      since: isNew ? createdAt : since,
      ...times,
      notes: [...notes, ...notesOn(remaining)],
    };
  });
  return { since, keys, notLogged: NOT_LOGGED, gaps };
}

/** An allowed request counts even if it then failed, because its caller depends on the key. */
function lastTimes(groups: readonly Group[]): LastTimes {
  const times = { lastUsedAt: '', lastBrokerUseAt: '', lastRefusedAt: '' };
  for (const { values, lastAt } of groups) {
    const field = fieldFor(values);
    if (field !== undefined && lastAt > times[field]) times[field] = lastAt;
  }
  return times;
}

function fieldFor([, operation = '', decision]: Group['values']): keyof LastTimes | undefined {
  if (NOT_KEY_USE.test(operation)) return undefined;
  if (decision !== 'allow') return 'lastRefusedAt';
  return BROKER_OPERATIONS.has(operation) ? 'lastBrokerUseAt' : 'lastUsedAt';
}

function statusOf(remaining: Versions, times: LastTimes, isComplete: boolean): KeyUsage['status'] {
  if (remaining.length === 0) return 'destroyed';
  if (times.lastUsedAt !== '') return 'used';
  if (!isComplete) return 'unknown';
  return times.lastBrokerUseAt === '' ? 'unused' : 'broker-only';
}

function notesOn(versions: Versions): Note[] {
  const notes: Note[] = [];
  if (versions.some(({ publishedAt }) => publishedAt !== '')) notes.push('published');
  if (versions.some(isImported)) notes.push('imported');
  if (versions.some(({ purpose }) => purpose === 'encrypt')) notes.push('decrypts');
  return notes;
}
