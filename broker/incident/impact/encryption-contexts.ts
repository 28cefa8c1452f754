/** Groups disclosed plaintexts and data keys by the pairs of their encryption context, to name the data's owners. */

import { operationsReturning } from '../../../policy/operations.ts';
import { encryptionPairs } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { Group } from '../../audit/query/queries.ts';
import { type LogSnapshot, regroup, spanOf, sumOf } from './log-snapshot.ts';
import type { Activity, ContextPair, ImpactReport, Listed } from './report.ts';

const DISCLOSING = [...operationsReturning('plaintext', 'data-key')];
const BY = ['encryption', 'operation', 'decision', 'reason'] as const;

export async function encryptionContextsOf(
  snapshot: LogSnapshot,
  affected: Filter,
  activity: readonly Activity[],
): Promise<ImpactReport['encryptionContexts']> {
  const total = sumOf(activity.filter((row) => row.kind === 'key-use' && DISCLOSING.includes(row.operation)));
  const filters = [{ kind: 'key-use', operation: DISCLOSING }, affected];
  const groups = total === 0 ? [] : (await snapshot.count(filters, BY)).groups;
  if (sumOf(groups) < total) {
    snapshot.gaps.add(
      `the encryption contexts of only ${sumOf(groups)} of ${total} requests were read: try again`,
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
