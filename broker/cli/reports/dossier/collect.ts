/** Collects the facts about one key from the broker's catalog and audit log. */

import type { Filter } from '../../../audit/query/filter.ts';
import { allEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { RECORD_OPERATION } from '../../../audit/tlog/reconciled/record.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { commandName } from '../../../common/command-hint.ts';
import { brokerQueries } from '../../audit/query/broker-queries.ts';
import * as records from '../log-records.ts';
import { type Change, changesOf, countsOf, type Detail, listOf, unlessDenied } from '../log-records.ts';

export type KeyFacts = Awaited<ReturnType<typeof collectFacts>>;
type Calls = Record<'entries' | 'own' | 'token', number>;

const CREATIONS = ['init', 'Admin.CreateKey', 'Admin.ImportKey', 'Admin.PrepareKeyVersion'];

export function creationOf<Event extends Change>({ events }: { events: Event[] }, version: number) {
  return events.find(
    (one) => one.version === version && one.outcome === 'done' && CREATIONS.includes(one.operation),
  );
}

const isVersionOf = (key: string, id: unknown): boolean => String(id).replace(/#\d+$/, '') === key;

export async function collectFacts(
  client: ControlClient,
  key: string,
  onProgress?: (detail: string) => void,
) {
  const gaps: string[] = [];
  const catalog = await client
    .admin('GetKey', { key })
    .catch(unlessDenied(gaps, 'Admin.GetKey for this key', "the versions' origin and attributes"));
  const configured = await client
    .admin('ListTokens', {})
    .catch(unlessDenied(gaps, 'Admin.ListTokens', "the tokens' names and models"));
  const versions = catalog?.versions ?? [];

  const whole = brokerQueries(client, onProgress);
  const { origin = '', logSize } = await whole.page({ key }, { limit: 1 });
  // Every query ends at the same entry, so the parts agree with each other.
  const log: LogQueries = {
    page: (filter, request) => whole.page(filter, { before: logSize, ...request }),
    count: (filter, by, range) => whole.count(filter, by, { before: logSize, ...range }),
  };
  const logs = [{ origin, log }];
  const detailAt = async (leaf: number): Promise<Detail> =>
    (await log.page({}, { from: leaf, before: leaf + 1 })).entries[0]?.entry.detail ?? {};

  // Freezes and replica removals name the key only in `detail`.
  const anyOf = [
    { key, kind: 'method' },
    { kind: ['freeze', 'unfreeze'] },
    { operation: 'Admin.TakeOffReplicas' },
  ];
  const events: (Change & { approvers: { approver: string; leaf: number }[] })[] = [];
  for (const change of await changesOf(logs, {}, { anyOf })) {
    const { what, whom, takenOff, approval } = change.detail;
    const isNamed = (what === 'key' && whom === key) || listOf(takenOff).some((id) => isVersionOf(key, id));
    if (change.key !== key && !isNamed) continue;
    const approvers = [];
    for (const leaf of approval?.votes ?? [])
      approvers.push({ approver: (await detailAt(leaf)).approver ?? 'unknown', leaf });
    events.push({ ...change, approvers });
  }

  const selfTests = [];
  const proofs = await countsOf(logs, { key, kind: 'key-proof' }, 'version', 'token', 'decision');
  for (const { version, token: serial, decision, ...span } of proofs) {
    const { custody = 'unknown', finding = '' } = await detailAt(span.lastLeaf);
    selfTests.push({
      version: Number(version),
      serial,
      passed: decision === 'allow',
      custody,
      finding,
      ...span,
    });
  }
  selfTests.sort((a, b) => a.version - b.version || a.firstLeaf - b.firstLeaf);
  if (versions.length + events.length + selfTests.length === 0)
    gaps.push('no entry that you can read records this key: check its name');

  const serials = new Set(
    [...selfTests, ...versions.flatMap((one) => one.replicas)].map((one) => one.serial),
  );
  const tokens = (configured?.tokens ?? [])
    .map(({ serial, knownSerial, name, model, firmware }) => ({
      serial: knownSerial || serial,
      name,
      model,
      firmware,
    }))
    .filter(({ serial }) => serials.has(serial));
  const from = Math.min(...selfTests.map(({ firstLeaf }) => firstLeaf), events[0]?.leaf ?? logSize);
  const reconciliation = [];
  for (const serial of serials) reconciliation.push(await sumRecords(log, key, serial, from));
  const closing = await changesOf(logs, { operation: 'Admin.AcknowledgeFindings' });
  const about: Filter = { kind: 'token', anyOf: [{ key }, { key: '', token: [...serials] }] };
  const findings = (await records.findingsOf(logs, closing, about)).filter(
    (one) => one.key === key || one.leaf >= from,
  );
  const quarantined = { kind: 'token', operation: 'quarantine', token: [...serials] };
  const quarantines = (await records.entriesOf(logs, quarantined))
    .filter(({ leaf }) => leaf >= from)
    .map(({ leaf, detail }) => ({ leaf, serial: String(detail['token']), finding: detail.finding }));

  const uses = { key, kind: 'key-use', decision: 'allow' };
  const users = await countsOf(logs, uses, 'workload', 'version', 'operation', 'performed');
  const denied = { key, kind: ['key-use', 'refusals'], decision: 'deny' };
  const denials = await countsOf(logs, denied, 'workload', 'reason');
  // No receipt covers the catalog's dates, so only the creation entries show that older entries do not matter.
  const isWhole = versions.every(({ version }) => creationOf({ events }, version));
  const since = isWhole ? versions.map((one) => one.createdAt).sort()[0] : undefined;
  const include = `read them with ${commandName('audit query')} and --directory DIR`;
  gaps.push(...(await records.gapsOf([{ origin, log: whole }], { since }, true, include)));
  const history = { events, selfTests, users, denials, reconciliation, findings, quarantines };
  return { key, origin, logSize, gaps, versions, tokens, ...history };
}

/** Sums a token's reconciliation records. `uncounted` records lack a usable count from the token. */
async function sumRecords(log: LogQueries, key: string, serial: string, from: number) {
  const calls: Calls = { entries: 0, own: 0, token: 0 };
  const sum = { serial, records: 0, uncounted: 0, calls };
  let [countedSince, countedUntil, lastLeaf]: [string?, string?, number?] = [];
  let record: number | undefined;
  const filter = { kind: 'token', operation: RECORD_OPERATION, token: serial };
  for await (const { entry } of allEntries(log, filter, { from, oldestFirst: true })) {
    const { part = 1, since, until, problem, keys }: Detail = entry.detail ?? {};
    for (const row of listOf(keys) as Partial<Calls & { key: string }>[])
      if (isVersionOf(key, row.key))
        for (const name of ['entries', 'own', 'token'] as const) calls[name] += row[name] ?? 0;
    // `part` numbers the adjacent entries of all tokens, so a token's first part is not always 1.
    if (record === entry.leaf - part) continue;
    record = entry.leaf - part;
    sum.records++;
    if (until === undefined || problem !== undefined) sum.uncounted++;
    [countedSince, countedUntil, lastLeaf] = [countedSince ?? since, until ?? countedUntil, entry.leaf];
  }
  return { ...sum, countedSince, countedUntil, lastLeaf };
}
