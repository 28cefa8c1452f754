/** Collects the facts about one key from the catalog and the audit logs. */

import type { Custody } from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { acceptSteps } from '../../../audit/history/gap-advice.ts';
import { History } from '../../../audit/history/history.ts';
import { type Gap, unreadGap } from '../../../audit/history/verdict.ts';
import { UNSERVED_REASONS } from '../../../audit/query/denials.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { concat } from '../../../common/advice.ts';
import type { ClusterClient } from '../../query/cluster-client.ts';
import { SET_ARCHIVE } from '../../query/gap-remedies.ts';
import * as records from '../log-records.ts';
import { type Change, changesOf, countsOf, type Detail, listOf, unlessDenied } from '../log-records.ts';
import { type KeyProofs, readKeyProofs } from './key-proofs.ts';
import { CREATIONS } from './public-keys.ts';
import { isVersionOf, sumRecords } from './usage-counts.ts';

export type KeyFacts = Awaited<ReturnType<typeof collectFacts>>;
type DetailAt = (leaf: number, origin: string | undefined) => Promise<Detail>;

export function creationOf<Event extends Change>({ events }: { events: Event[] }, version: number) {
  // One entry holds the approval for all versions of an adoption.
  const adoption = events.find(
    ({ operation, detail }) =>
      operation === 'Admin.AdoptUnknownVersions' && listOf(detail['adopted']).includes(version),
  );
  if (adoption !== undefined) return adoption;
  return events.find(
    (one) => one.version === version && one.outcome === 'done' && CREATIONS.includes(one.operation),
  );
}

export async function collectFacts(client: ClusterClient, whole: records.Logs, key: string) {
  const gaps: Gap[] = [];
  const catalog = await client
    .admin('GetKey', { key })
    .catch(unlessDenied(gaps, 'Admin.GetKey for this key', "the versions' origin and attributes"));
  const configured = await client
    .admin('ListTokens', {})
    .catch(unlessDenied(gaps, 'Admin.ListTokens', "the tokens' names and models"));
  const versions = catalog?.versions ?? [];

  const logs = await Promise.all(
    whole.map(async ({ origin, log: growing }) => {
      const { logSize } = await growing.page({ key }, { limit: 1 });
      // Every query ends at the same entry, so the parts agree with each other.
      const log: LogQueries = {
        page: (filter, request) => growing.page(filter, { before: logSize, ...request }),
        count: (filter, by, range) => growing.count(filter, by, { before: logSize, ...range }),
      };
      return { origin, log, logSize };
    }),
  );
  const { origin, logSize } = logs[0]!;
  const detailAt = async (leaf: number, at = origin): Promise<Detail> => {
    const page = await logs.find((one) => one.origin === at)?.log.page({}, { from: leaf, before: leaf + 1 });
    return page?.entries[0]?.entry.detail ?? {};
  };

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
      approvers.push({ approver: (await detailAt(leaf, change.origin)).approver ?? 'unknown', leaf });
    events.push({ ...change, approvers });
  }

  const replicas = versions.flatMap((one) => one.replicas);
  const isSecret = replicas.length > 0 && replicas.every(({ publicKeyPem }) => publicKeyPem === '');
  const keyProofs = await readKeyProofs(logs, key, { isSecret });
  const selfTests = await selfTestsOf(logs, key, keyProofs, detailAt);
  if (versions.length + events.length + selfTests.length === 0) {
    gaps.push(unreadGap('no entry that you can read records this key: check its name'));
  }

  const serials = new Set([...selfTests, ...replicas].map((one) => one.serial));
  const tokens = (configured?.tokens ?? [])
    .map(({ serial, knownSerial, name, model, firmware, pinState, pinSince, pinBasis }) => ({
      serial: knownSerial || serial,
      name,
      model,
      firmware,
      pinState,
      pinSince,
      pinBasis,
    }))
    .filter(({ serial }) => serials.has(serial));
  const firsts = [
    ...selfTests.map((one) => ({ origin: one.origin, leaf: one.firstLeaf, time: one.firstAt })),
    ...events,
  ].sort(records.byTime);
  /** The leaf index in each log from which the key existed. */
  const starts = new Map<string | undefined, number>();
  const reconciliation = [];
  for (const { log, ...named } of logs) {
    const at = logs.length > 1 ? named.origin : undefined;
    const leaves = firsts.filter((one) => one.origin === at).map(({ leaf }) => leaf);
    if (firsts[0] && firsts[0].origin !== at) {
      const { entries } = await firstEntries(log, { since: firsts[0].time }, { oldestFirst: true, limit: 1 });
      leaves.push(...entries.map(({ leafIndex }) => leafIndex));
    }
    starts.set(at, Math.min(named.logSize, ...leaves));
    for (const serial of serials)
      reconciliation.push({ ...(await sumRecords(log, key, serial, starts.get(at)!)), origin: at });
  }
  const closing = await changesOf(logs, { operation: 'Admin.AcknowledgeFindings' });
  const about: Filter = { kind: 'token', anyOf: [{ key }, { key: '', token: [...serials] }] };
  const findings = (await records.findingsOf(logs, closing, about)).filter(
    (one) => one.key === key || one.leaf >= starts.get(one.origin)!,
  );
  const quarantined = { kind: 'token', operation: 'quarantine', token: [...serials] };
  const quarantines = (await records.entriesOf(logs, quarantined))
    .filter(({ leaf, origin }) => leaf >= starts.get(origin)!)
    .map(({ leaf, origin, detail }) => ({
      leaf,
      origin,
      serial: String(detail['token']),
      finding: detail.finding,
    }));

  const uses = { key, kind: 'key-use', decision: 'allow' };
  const users = await countsOf(logs, uses, 'workload', 'version', 'operation', 'performed', 'reason');
  const denied = { key, kind: ['key-use', 'refusals'], decision: 'deny', not: { reason: UNSERVED_REASONS } };
  const denials = await countsOf(logs, denied, 'workload', 'reason');
  // No receipt covers the catalog's dates, so only the creation entries show that older entries do not matter.
  const isWhole = versions.every(
    ({ version, provenance }) => provenance !== 'adopted' && creationOf({ events }, version),
  );
  const since = isWhole ? versions.map((one) => one.createdAt).sort()[0] : undefined;
  gaps.push(...(await new History(whole).gaps({ about: 'report', since })).map(withWayOut));
  const pinCustody = await pinCustodyOf(logs, [...serials]);
  const history = {
    ...keyProofs,
    pinCustody,
    events,
    selfTests,
    users,
    denials,
    reconciliation,
    findings,
    quarantines,
  };
  const sizes = logs.map(({ log: _log, ...size }) => size);
  return { key, origin, logSize, logs: sizes, gaps, versions, tokens, ...history };
}

/** Groups the self-tests by version, token and result. A token that was ever reported as software stays so. */
async function selfTestsOf(logs: records.Logs, key: string, keyProofs: KeyProofs, detailAt: DetailAt) {
  const selfTests = [];
  // A test that the token did not complete, as in a worker restart, is no evidence about the key.
  const completed = { key, kind: 'key-proof', operation: 'prove', not: { reason: 'TOKEN_UNREACHABLE' } };
  const proofs = await countsOf(logs, completed, 'version', 'token', 'decision');
  for (const { version, token: serial, decision, ...span } of proofs) {
    const { custody = 'unknown', finding = '' } = await detailAt(span.lastLeaf, span.origin);
    const wasSoftware = keyProofs.softwareTests.some((one) => one.serial === serial);
    selfTests.push({
      version: Number(version),
      serial,
      passed: decision === 'allow',
      custody: wasSoftware ? 'software' : custody,
      finding,
      ...span,
    });
  }
  return selfTests.sort((a, b) => a.version - b.version || a.firstLeaf - b.firstLeaf);
}

function withWayOut(gap: Gap): Gap {
  const archive = gap.cause === 'pruned' ? `: add --archive DIR, or ${SET_ARCHIVE}` : '';
  return { ...gap, message: concat([concat([gap.message, archive]), ...acceptSteps([gap])], '; ') };
}

/** Lists the logins at which a token's custody changed at a broker. Empty if no PIN was ever sealed. */
async function pinCustodyOf(logs: records.Logs, token: string[]) {
  if (token.length === 0) return [];
  const logins = await records.entriesOf(logs, { kind: 'token', operation: 'login-accepted', token });
  const latest = new Map<string, string>();
  const changes = logins.flatMap(({ origin, leaf, time, detail }) => {
    const { token: serial, pinCustody: custody } = detail as { token?: string; pinCustody?: Custody };
    const [at, claim] = [`${origin} ${serial}`, JSON.stringify(custody ?? {})];
    if (latest.get(at) === claim) return [];
    latest.set(at, claim);
    return [{ origin, leaf, time, serial: String(serial), custody }];
  });
  return changes.some(({ custody }) => custody) ? changes : [];
}
