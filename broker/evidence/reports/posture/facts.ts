/** Reads what the posture checks judge. A fact that cannot be read is undefined, and adds to `gaps`. */

import { compileLoadedPolicy } from '../../../../policy/decide/compile.ts';
import { History } from '../../../audit/history/history.ts';
import { deniedGap, type Gap, messagesOf, unreadGap, verdictOf } from '../../../audit/history/verdict.ts';
import { acceptedGapsOf } from '../../../audit/query/log-start.ts';
import { firstEntries } from '../../../audit/query/queries.ts';
import { LastmileError } from '../../../client/client.ts';
import { activePolicy } from '../../query/active-policy.ts';
import type { OpenLog } from '../../query/open-log.ts';
import { isDenial } from '../../shared/denied-request.ts';
import { changesOf, countsOf, entriesOf, findingsOf } from '../log-records.ts';
import { overdueRotations, type RotationGap } from '../overdue-rotations.ts';
import { isEarlierOrigin, type Lineage } from './lineage.ts';

export const DAY_MS = 86_400_000;
export const UNUSED_DAYS = 90;

export type PostureFacts = Awaited<ReturnType<typeof collectPosture>>;

/** The first log must be a broker's. */
export async function collectPosture(logs: readonly OpenLog[], lineage: Lineage, now: number) {
  const gaps: Gap[] = [];
  const read = <T>(what: string, call: Promise<T>): Promise<T | undefined> =>
    call.catch((error: unknown) => {
      if (!(error instanceof LastmileError)) throw error;
      const { message } = error;
      gaps.push(
        isDenial(error)
          ? deniedGap(`your role may not call ${what}`)
          : unreadGap(`${what} failed: ${message}`),
      );
      return undefined;
    });
  const first = logs[0]!.client!;
  const access = await read('Audit.GetAccess', first.audit('GetAccess', {}));
  const loaded = access && activePolicy(access).loaded;
  const versions = (await read('Admin.ListKeyVersions', first.admin('ListKeyVersions', {})))?.keys;
  const brokers = [];
  for (const { origin, client } of logs) {
    if (client === undefined) continue;
    const at = logs.length > 1 ? ` at ${origin}` : '';
    brokers.push({
      origin,
      access: client === first ? access : await read(`Audit.GetAccess${at}`, client.audit('GetAccess', {})),
      tokens: (await read(`Admin.ListTokens${at}`, client.admin('ListTokens', {})))?.tokens,
      checkpoint: (await read(`Audit.GetCheckpoint${at}`, client.audit('GetCheckpoint', { fresh: true })))
        ?.checkpoint,
      reconciled: await read(`Audit.Reconcile${at}`, client.audit('Reconcile', {})),
      detector: await read(`Audit.ListFindings${at}`, client.audit('ListFindings', {})),
    });
  }
  const rotationGaps: RotationGap[] = [];
  const rotations = await read('Audit.Count', overdueRotations(logs, rotationGaps, first));
  const history = await read('Audit.Count', historyOf(logs, now));
  const acceptedGaps = await read('Audit.Query', acceptedGapsOf(logs.filter(({ client }) => client)));
  // A log from before a restore says nothing about the present.
  const restored = { ...lineage, former: [] };
  const present = logs.filter(({ origin, client }) => client || !isEarlierOrigin(origin, restored));
  // A scope or a missing broker affects even an empty period.
  const missing = await new History(present).gaps({ about: 'report', since: new Date(now).toISOString() });
  return {
    now,
    gaps: [...gaps, ...missing],
    loaded,
    policy: loaded && compileLoadedPolicy(loaded, ''),
    versions,
    brokers,
    /** False if other brokers, or entries beyond the role's scope, were not read. */
    isWhole: verdictOf(missing, 'absence').status === 'complete',
    overdue: rotations?.keys ? { keys: rotations.keys, gaps: rotationGaps } : undefined,
    history,
    acceptedGaps,
  };
}

async function historyOf(logs: readonly OpenLog[], now: number) {
  const since = new Date(now - UNUSED_DAYS * DAY_MS).toISOString();
  const uses = await countsOf(logs, { kind: 'key-use', decision: 'allow', since }, 'rule');
  const oldest = await Promise.all(
    logs.map(({ log }) => firstEntries(log, {}, { oldestFirst: true, limit: 1 })),
  );
  const closing = await changesOf(logs, { operation: 'Admin.AcknowledgeFindings' });
  return {
    budgetLosses: await budgetLossesOf(logs),
    usedRules: new Set(uses.map(({ rule }) => rule)),
    isYoung: oldest.every(({ entries }) => entries.every(({ entry }) => entry.time > since)),
    bypasses: (await findingsOf(logs, closing, { kind: 'token' })).filter((one) => !one.acknowledged),
    gaps: messagesOf(await new History(logs).gaps({ about: 'report', since })),
  };
}

/** Returns when a recovery exhausted the budgets. */
async function budgetLossesOf(logs: readonly OpenLog[]): Promise<number[]> {
  const restores = await entriesOf(logs, { kind: 'log', operation: 'log.restore' });
  const leaves = await entriesOf(logs, { kind: 'method', operation: 'cluster.leave' });
  const skips = await entriesOf(logs, { kind: 'method', operation: 'Admin.GoOnWithout' });
  const repairs = [...leaves, ...skips].filter(
    ({ performed, detail }) => performed === 'yes' && detail['nothingLost'] !== true,
  );
  return [...restores, ...repairs].map(({ time }) => Date.parse(time));
}
