/** Groups disclosed plaintexts and data keys by the pairs of their encryption context, to name the data's owners. */

import { operationsReturning } from '../../../policy/operations.ts';
import { encryptionPairs, valuesOf } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { Group } from '../../audit/query/queries.ts';
import { advice, mention } from '../../common/advice.ts';
import { isRecord } from '../../common/unknown.ts';
import { type LogSnapshot, regroup, spanOf, sumOf } from './log-snapshot.ts';
import type { Activity, ContextPair, ImpactReport, Listed } from './report.ts';

const DISCLOSING = [...operationsReturning('plaintext', 'data-key')];
const BY = ['encryption', 'operation', 'decision', 'reason'] as const;

/** @param most the maximum number of entries to read from a broker that does not index contexts */
export async function encryptionContextsOf(
  snapshot: LogSnapshot,
  affected: Filter,
  activity: readonly Activity[],
  most: number,
): Promise<ImpactReport['encryptionContexts']> {
  const total = sumOf(activity.filter((row) => row.kind === 'key-use' && DISCLOSING.includes(row.operation)));
  const filters = [{ kind: 'key-use', operation: DISCLOSING }, affected];
  const groups = total === 0 ? [] : await countContexts(snapshot, filters, most);
  if (sumOf(groups) < total) {
    snapshot.gaps.add(
      advice`the encryption contexts of only ${String(sumOf(groups))} of ${String(total)} requests were read: upgrade the broker, or run ${mention('audit impact --examine')} with a higher limit`,
    );
  }
  const { disclosed = [], claimed = [] } = Object.groupBy(groups, ({ values: [, , decision, reason] }) =>
    decision === 'allow' && reason === '' ? 'disclosed' : 'claimed',
  );
  return {
    disclosed: pairsOf(disclosed),
    claimed: pairsOf(claimed),
    without: sumOf(disclosed.filter(({ values }) => values[0] === '')),
  };
}

/** Call this for every log if any has a disclosed context: one broker decrypts what another has relabelled. */
export async function checkRelabelling(snapshot: LogSnapshot, affected: Filter, most: number): Promise<void> {
  if (await mayHaveRelabelled(snapshot, affected, most))
    snapshot.gaps.add(
      "raw records, or records without a context, may have been re-encrypted with a context of the caller's choice, so the contexts may not name their owners",
    );
}

/** True unless every re-encryption is known to have kept its context. A record that had none can be given any. */
async function mayHaveRelabelled(snapshot: LogSnapshot, affected: Filter, most: number): Promise<boolean> {
  const filter = { kind: 'key-use', operation: 're-encrypt', decision: 'allow' };
  let read = 0;
  for await (const page of snapshot.pages([filter, affected], most + 1)) {
    for (const { inputs, reason } of page) {
      const hasChosenContext = inputs?.['rawCiphertext'] === true || inputs?.['addedContext'] === true;
      if (hasChosenContext && !reason) return true;
    }
    read += page.length;
  }
  return read > most;
}

async function countContexts(
  snapshot: LogSnapshot,
  filters: readonly Filter[],
  most: number,
): Promise<readonly Group[]> {
  try {
    return (await snapshot.count(filters, BY)).groups;
  } catch (error) {
    if (!isRecord(error) || error.reason !== 'REQUEST_INVALID') throw error;
  }
  // Version 0.2.0 rejects the dimension, but after a rollback its log can have contexts.
  const groups: Group[] = [];
  for await (const page of snapshot.pages(filters, most))
    for (const entry of page) {
      const { leaf, time } = entry;
      const values = BY.map((field) => valuesOf(entry, field)[0] ?? '');
      groups.push({ values, count: 1, firstAt: time, lastAt: time, firstLeaf: leaf, lastLeaf: leaf });
    }
  return groups;
}

function pairsOf(groups: readonly Group[]): Listed<ContextPair> {
  const split = groups.flatMap(({ values: [context, operation], ...span }) =>
    encryptionPairs(context!).map((pair) => ({ ...span, values: [...pair, operation!] })),
  );
  const rows = [...Map.groupBy(split, ({ values }) => JSON.stringify(values.slice(0, 2))).values()].map(
    (same) => {
      const [name = '', value = ''] = same[0]!.values;
      const span = spanOf(regroup(same, () => [])[0]!);
      const generated = sumOf(same.filter(({ values }) => values[2] === 'generate-data-key'));
      return { name, value, decrypted: span.count - generated, generated, ...span };
    },
  );
  return { count: rows.length, listed: rankPairs(rows) };
}

/** Puts the owners first. Anyone can invent pairs for a new data key, and a name with many values identifies records. */
export function rankPairs(rows: readonly ContextPair[]): ContextPair[] {
  const byName = Map.groupBy(rows, ({ name }) => name);
  return rows.toSorted(
    (a, b) =>
      Math.sign(b.decrypted) - Math.sign(a.decrypted) ||
      byName.get(a.name)!.length - byName.get(b.name)!.length ||
      a.name.localeCompare(b.name) ||
      b.count - a.count ||
      a.firstAt.localeCompare(b.firstAt) ||
      a.firstLeaf - b.firstLeaf,
  );
}
