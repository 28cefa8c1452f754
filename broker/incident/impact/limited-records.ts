/** Finds the guess-limited records that affected requests locked or forged. One record's guesses can be in many logs. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import { recordedEncryption } from '../../../policy/replay/replay-inputs.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { Group } from '../../audit/query/queries.ts';
import { advice, mention } from '../../common/advice.ts';
import { cite, type LogSnapshot, RELEASED, sumOf, USED } from './log-snapshot.ts';
import { attemptsOf, countersOf, isLimited, type RecordAttempts } from './record-attempts.ts';
import type { LimitedRecord, LimitedRecords, Listed } from './report.ts';
import { batchesOf, hex } from './results.ts';

const ATTEMPTS: Filter = { ...USED, operation: 'decrypt' };
/** Only a refusal by `maxDecryptions` has the ciphertext's digest. */
const REFUSALS: Filter = { kind: 'key-use', operation: 'decrypt', decision: 'deny', reason: 'RATE_LIMITED' };
const CREATIONS: Filter = { ...RELEASED, operation: [...ENCRYPTING] };
const SAMPLE_SIZE = 50;

interface AffectedLog {
  readonly snapshot: LogSnapshot;
  readonly affected: Filter;
  /** The requests of compromised callers. The users of a stolen key or token forge nothing. */
  readonly byAttacker: Filter;
}

interface Guessed {
  /** The last affected attempt, and its log. */
  readonly entry: Entry;
  readonly snapshot: LogSnapshot;
  readonly hasFailed: boolean;
}

interface Judged extends Guessed, RecordAttempts {
  readonly status: keyof LimitedRecords | undefined;
}

/**
 * Returns one result per log. A record appears only in that of its last affected request. Lists go past `limit`,
 * without owners, so that merging several queries counts each record once.
 */
export async function limitedRecordsOf(
  logs: readonly AffectedLog[],
  { limit, most }: { readonly limit: number; readonly most: number },
): Promise<LimitedRecords[]> {
  const guessed = await guessedRecords(logs, most);
  const judged: Judged[] = [];
  for (const [key, records] of Map.groupBy(guessed, ({ entry }) => entry.key ?? ''))
    for (const record of await judge(logs[0]!.snapshot, key, records)) judged.push(record);

  const results: LimitedRecords[] = [];
  for (const { snapshot, byAttacker } of logs) {
    const own = judged.filter((one) => one.snapshot === snapshot).sort((a, b) => b.entry.leaf - a.entry.leaf);
    const list = (wanted: Judged['status']) =>
      withOwners(
        snapshot,
        own.filter(({ status }) => status === wanted),
        limit,
      );
    results.push({
      locked: await list('locked'),
      undetermined: await list('undetermined'),
      weakened: await list('weakened'),
      reopened: await list('reopened'),
      forged: await forgedRecords(snapshot, byAttacker, Math.max(limit, most)),
    });
  }
  return results;
}

async function guessedRecords(logs: readonly AffectedLog[], most: number): Promise<Guessed[]> {
  const records = new Map<string | undefined, Guessed>();
  for (const { snapshot, affected } of logs) {
    const { limited, all } = await limitedKeys(snapshot, [ATTEMPTS, affected]);
    const count = countOf(all, limited);
    if (count > most) {
      snapshot.gaps.add(
        advice`only the newest ${String(most)} of ${String(count)} attempts at guess-limited records were examined: shorten the window, or run ${mention('audit impact --examine')} with a higher limit`,
      );
    }
    for await (const page of snapshot.pages(
      [ATTEMPTS, { key: [...limited] }, affected],
      Math.min(count, most),
    ))
      for (const entry of page.filter(isLimited)) {
        const known = records.get(entry.input?.sha256);
        const last = known !== undefined && known.entry.time >= entry.time ? known : { entry, snapshot };
        const hasFailed = known?.hasFailed === true || entry.reason !== undefined;
        records.set(entry.input?.sha256, { ...last, hasFailed });
      }
  }
  return [...records.values()];
}

/** The index lacks `inputs`. A limit depends only on the key and the policy, so this reads one entry of each pair. */
async function limitedKeys(snapshot: LogSnapshot, filters: readonly Filter[]) {
  const { groups } = await snapshot.count(filters, ['key', 'policy']);
  const limited = new Set<string>();
  let readFrom = Number.POSITIVE_INFINITY;
  for (const { values, lastLeaf } of groups.toSorted((a, b) => b.lastLeaf - a.lastLeaf)) {
    if (lastLeaf >= readFrom || limited.has(values[0]!)) continue;
    for (const entry of await snapshot.entries(filters, SAMPLE_SIZE, lastLeaf + 1)) {
      if (entry.key !== undefined && isLimited(entry)) limited.add(entry.key);
      readFrom = entry.leaf;
    }
  }
  return { limited, all: groups };
}

function countOf(groups: readonly Group[], keys: ReadonlySet<string>): number {
  return sumOf(groups.filter(({ values }) => keys.has(values[0]!)));
}

/** Reads every attempt at these records, whoever made it and whenever. */
async function judge(snapshot: LogSnapshot, key: string, records: readonly Guessed[]) {
  const entries: Entry[] = [];
  for (const input of batchesOf(records.map(({ entry }) => entry.input?.sha256)))
    for (const { entry } of await snapshot.everywhere([{ key, input, anyOf: [ATTEMPTS, REFUSALS] }]))
      entries.push(entry);
  const newest: Entry[] = [];
  for (const log of snapshot.all) newest.push(...(await log.entries([ATTEMPTS, { key }], 1)));
  const isWhole = snapshot.all.every((log) => log.coverage.prunedBefore === 0 && !log.missingPredecessor);
  const { counter, byRecord } = attemptsOf(entries, newest, isWhole);
  return records.map((record): Judged => {
    const { attempts = 0, attemptsLeft } = byRecord.get(record.entry.input?.sha256) ?? {};
    return { ...record, attempts, attemptsLeft, status: statusOf(record, attemptsLeft, counter) };
  });
}

/** Returns undefined for a record that was only opened, which the report lists as a decryption. */
function statusOf(
  { entry, hasFailed }: Guessed,
  attemptsLeft: number | undefined,
  counter: unknown,
): Judged['status'] {
  if (attemptsLeft === 0) return 'locked';
  if (!countersOf(entry).includes(counter)) return hasFailed ? 'reopened' : undefined;
  if (attemptsLeft === undefined) return 'undetermined';
  return hasFailed ? 'weakened' : undefined;
}

/** Takes the owner from the entry that created the record, because a guess can claim any context. */
async function withOwners(
  snapshot: LogSnapshot,
  records: readonly Judged[],
  limit: number,
): Promise<Listed<LimitedRecord>> {
  const shown = records.slice(0, limit);
  const owners = new Map<string | undefined, LimitedRecord['owner']>();
  for (const output of batchesOf(shown.map(({ entry }) => entry.input?.sha256)))
    for (const { entry } of await snapshot.everywhere([{ output }, CREATIONS]))
      owners.set(entry.output?.sha256, recordedEncryption(entry.inputs));
  const listed = records.map(({ entry, attempts, attemptsLeft }) => ({
    ...rowOf(entry),
    record: hex(entry.input),
    owner: owners.get(entry.input?.sha256),
    attempts,
    attemptsLeft,
  }));
  return { count: records.length, listed };
}

async function forgedRecords(
  snapshot: LogSnapshot,
  byAttacker: Filter,
  limit: number,
): Promise<Listed<LimitedRecord>> {
  const { limited, all } = await limitedKeys(snapshot, [CREATIONS, byAttacker]);
  // If encryptions were logged without `maxDecryptions`, only a decryption shows that the key has a limit.
  const others = new Set(all.map(({ values }) => values[0]!)).difference(limited);
  for (const key of batchesOf([...others]))
    for (const log of snapshot.all)
      for (const name of (await limitedKeys(log, [ATTEMPTS, { key }])).limited) limited.add(name);
  const count = countOf(all, limited);
  const listed: LimitedRecord[] = [];
  for await (const page of snapshot.pages(
    [CREATIONS, { key: [...limited] }, byAttacker],
    Math.min(count, limit),
  ))
    for (const entry of page)
      listed.push({ ...rowOf(entry), record: hex(entry.output), owner: recordedEncryption(entry.inputs) });
  return { count, listed };
}

function rowOf(entry: Entry) {
  return { ...cite(entry), workload: entry.subject, key: entry.key, version: entry.version };
}
