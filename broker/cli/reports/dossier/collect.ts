/** Collects the facts about one key from the broker's catalog and audit log. */

import { gapsIn, logStartOf } from '../../../audit/query/completeness.ts';
import type { Dimension } from '../../../audit/query/dimensions.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import {
  allEntries,
  countAll,
  firstEntries,
  type Group,
  type LoggedEntry,
} from '../../../audit/query/queries.ts';
import {
  describeFinding,
  FINDING_OPERATION,
  type FindingKind,
  RECORD_OPERATION,
} from '../../../audit/tlog/reconciled/record.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { lastmile } from '../../../common/command-hint.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';
import { brokerQueries } from '../../audit/query/broker-queries.ts';

type Span = Omit<Group, 'values'>;

export interface KeyEvent {
  readonly leaf: number;
  readonly time: string;
  readonly operation: string;
  readonly version: number | undefined;
  /** The token that the request names, as for an import or a new replica. */
  readonly token: string | undefined;
  /** The version's state afterwards. */
  readonly state: string | undefined;
  readonly by: string;
  /** True for a step that the broker performed on behalf of `by`, such as a rotation's. */
  readonly isAutomatic: boolean;
  /** `done`, `dry run`, `unknown`, or the error reason. */
  readonly outcome: string;
  readonly reason: string | undefined;
  readonly approvers: readonly { readonly approver: string; readonly leaf: number }[];
}

/** Sums one token's reconciliation records since it first held the key. */
interface Reconciliation {
  readonly serial: string;
  records: number;
  /** Records without a usable count from the token. */
  uncounted: number;
  /** Calls with this key: in the audit log, by the broker itself, and as the token counted them. */
  readonly calls: { entries: number; own: number; token: number };
  countedSince?: string | undefined;
  countedUntil?: string | undefined;
  lastLeaf?: number;
}

export interface KeyFacts {
  readonly key: string;
  readonly origin: string;
  readonly logSize: number;
  readonly gaps: readonly string[];
  /** From the catalog. Empty if the role may not read it. */
  readonly versions: readonly KeyVersion__Output[];
  readonly tokens: readonly { serial: string; name: string; model: string; firmware: string }[];
  readonly events: readonly KeyEvent[];
  readonly selfTests: readonly (Span & {
    version: number;
    serial: string;
    passed: boolean;
    custody: string;
    finding: string;
  })[];
  readonly users: readonly (Span & {
    workload: string;
    version: string;
    operation: string;
    performed: string;
  })[];
  readonly denials: readonly (Span & { workload: string; reason: string })[];
  readonly reconciliation: readonly Reconciliation[];
  readonly findings: readonly {
    leaf: number;
    time: string;
    text: string;
    acknowledgedLeaf: number | undefined;
  }[];
}

/** The members of `detail` that a dossier reads. docs/reference/audit-formats.md describes them. */
type Detail = Partial<
  Record<
    | 'why'
    | 'by'
    | 'what'
    | 'whom'
    | 'token'
    | 'name'
    | 'custody'
    | 'approver'
    | 'finding'
    | 'since'
    | 'until'
    | 'problem',
    string
  > &
    Record<'begun' | 'version' | 'count' | 'part', number> & {
      settings: { version: number; state: string };
      approval: { votes?: number[] };
      takenOff: string[];
      dryRun: boolean;
      keys: { key?: string; entries?: number; own?: number; token?: number }[];
    }
>;
const detailOf = (logged: LoggedEntry | undefined): Detail => logged?.entry.detail ?? {};

export async function collectFacts(
  client: ControlClient,
  key: string,
  onProgress?: (detail: string) => void,
): Promise<KeyFacts> {
  const gaps: string[] = [];
  const unlessDenied = (what: string) => (error: unknown) => {
    if (!(error instanceof LastmileError) || error.reason !== 'POLICY_DENIED') throw error;
    gaps.push(`your role may not call ${what} are missing`);
  };
  const catalog = await client
    .admin('GetKey', { key })
    .catch(unlessDenied("Admin.GetKey for this key, so the versions' origin and attributes"));
  const configured = await client
    .admin('ListTokens', {})
    .catch(unlessDenied("Admin.ListTokens, so the tokens' names and models"));
  const versions = catalog?.versions ?? [];

  const log = brokerQueries(client, onProgress);
  const coverage = await log.page({ key }, { limit: 1 });
  const range = { before: coverage.logSize };
  const read = async (filter: Filter) =>
    (await firstEntries(log, filter, { ...range, oldestFirst: true, limit: Number.POSITIVE_INFINITY }))
      .entries;
  const at = async (leaf: number) => (await log.page({}, { from: leaf, before: leaf + 1 })).entries[0];
  const count = async (filter: Filter, ...by: Dimension[]) =>
    (await countAll(log, { key, ...filter }, by, range)).groups;
  const isVersion = (id = ''): boolean => id.replace(/#\d+$/, '') === key;

  const since = versions.map(({ createdAt }) => createdAt).sort()[0];
  const include = `run ${lastmile`audit query --key ${key} --directory DIR`}`;
  gaps.push(...gapsIn(await logStartOf(log, coverage), { since }, include).map(({ message }) => message));
  if (coverage.scoped) gaps.push('your role can read only part of the audit log');
  if (coverage.otherOrigins !== undefined)
    gaps.push(
      `the logs of ${coverage.otherOrigins.join(', ')} are not included: get a dossier from each broker with --control`,
    );

  // Freezes and replica removals name the key only in `detail`.
  const changes = (
    await read({
      anyOf: [
        { key, kind: 'method' },
        { kind: ['freeze', 'unfreeze'] },
        { operation: 'Admin.TakeOffReplicas' },
      ],
    })
  ).filter((logged) => {
    const { what, whom, takenOff } = detailOf(logged);
    return logged.entry.key === key || (what === 'key' && whom === key) || takenOff?.some(isVersion);
  });
  const ended = new Set(changes.map((logged) => detailOf(logged).begun));
  const events: KeyEvent[] = [];
  for (const logged of changes.filter(({ leafIndex }) => !ended.has(leafIndex))) {
    const { time, operation, subject, performed, reason } = logged.entry;
    const { settings, version, by, why, approval, token, dryRun } = detailOf(logged);
    const approvers = [];
    for (const leaf of approval?.votes ?? [])
      approvers.push({ approver: detailOf(await at(leaf)).approver ?? 'unknown', leaf });
    events.push({
      leaf: logged.leafIndex,
      time,
      operation,
      version: settings?.version ?? version ?? logged.entry.version,
      token,
      state: settings?.state,
      by: subject === 'lastmile' ? (by ?? subject) : subject,
      isAutomatic: subject === 'lastmile' && by !== undefined,
      outcome: performed === 'unknown' ? 'unknown' : (reason ?? (dryRun ? 'dry run' : 'done')),
      reason: why,
      approvers,
    });
  }

  const selfTests = [];
  for (const { values, ...span } of await count({ kind: 'key-proof' }, 'version', 'token', 'decision')) {
    const [version, serial = '', decision] = values;
    const { custody = 'unknown', finding = '' } = detailOf(await at(span.lastLeaf));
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
    [...selfTests, ...versions.flatMap(({ replicas }) => replicas)].map(({ serial }) => serial),
  );
  const from = Math.min(
    ...selfTests.map(({ firstLeaf }) => firstLeaf),
    ...events.slice(0, 1).map(({ leaf }) => leaf),
    range.before,
  );
  const reconciliation: Reconciliation[] = [];
  for (const serial of serials) {
    const sum: Reconciliation = { serial, records: 0, uncounted: 0, calls: { entries: 0, own: 0, token: 0 } };
    for await (const logged of allEntries(
      log,
      { kind: 'token', operation: RECORD_OPERATION, token: serial },
      { ...range, from, oldestFirst: true },
    )) {
      const { part = 1, since, until, problem, keys = [] } = detailOf(logged);
      for (const row of keys.filter((one) => isVersion(one.key)))
        for (const name of ['entries', 'own', 'token'] as const) sum.calls[name] += row[name] ?? 0;
      if (part > 1) continue;
      sum.records++;
      if (until === undefined || problem !== undefined) sum.uncounted++;
      sum.countedSince ??= since;
      sum.countedUntil = until ?? sum.countedUntil;
      sum.lastLeaf = logged.leafIndex;
    }
    reconciliation.push(sum);
  }

  const acknowledgements = await read({ operation: 'Admin.AcknowledgeFindings', performed: 'yes' });
  const findings = (
    await read({
      kind: 'token',
      operation: FINDING_OPERATION,
      anyOf: [{ key }, { key: '', token: [...serials] }],
    })
  )
    .filter(({ leafIndex, entry }) => entry.key === key || leafIndex >= from)
    .map((logged) => {
      const { leafIndex: leaf, entry } = logged;
      const { finding, count = 0, token, name = '' } = detailOf(logged);
      const closing = acknowledgements.find(
        (one) => one.leafIndex > leaf && [token, name].includes(detailOf(one).token),
      );
      const text = describeFinding(
        finding as FindingKind,
        count,
        name,
        entry.key ? `${key}@${entry.version}` : '',
      );
      return { leaf, time: entry.time, text, acknowledgedLeaf: closing?.leafIndex };
    });

  const users = await count(
    { kind: 'key-use', decision: 'allow' },
    'workload',
    'version',
    'operation',
    'performed',
  );
  const denials = await count({ kind: ['key-use', 'refusals'], decision: 'deny' }, 'workload', 'reason');
  return {
    key,
    origin: coverage.origin ?? '',
    logSize: coverage.logSize,
    gaps,
    versions,
    tokens: (configured?.tokens ?? [])
      .map(({ serial, knownSerial, name, model, firmware }) => ({
        serial: knownSerial || serial,
        name,
        model,
        firmware,
      }))
      .filter(({ serial }) => serials.has(serial)),
    events,
    selfTests,
    users: users.map(
      ({ values: [workload = '', version = '', operation = '', performed = ''], ...span }) => ({
        workload,
        version,
        operation,
        performed,
        ...span,
      }),
    ),
    denials: denials.map(({ values: [workload = '', reason = ''], ...span }) => ({
      workload,
      reason,
      ...span,
    })),
    reconciliation,
    findings,
  };
}
