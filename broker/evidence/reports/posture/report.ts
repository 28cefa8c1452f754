/** Builds the posture report, as data and as a document. */

import { type Gap, textsOf, unreadGap, unreadGaps } from '../../../audit/history/verdict.ts';
import { lastmileLine } from '../../../base/command-hint.ts';
import { advice, concat, suggest, type Text } from '../../../common/advice.ts';
import { notice } from '../../document/builders.ts';
import type { Block, Document } from '../../document/document.ts';
import { formatCount, formatTime } from '../../document/format.ts';
import { list, sectionsOf, table } from '../blocks.ts';
import { type Baseline, compare } from './baseline.ts';
import { listedFromAnywhere } from './certificate-from-anywhere.ts';
import { CHECKS, detectorProblems, isJudged, type PostureRow, runChecks } from './checks.ts';
import { driftRows } from './drift.ts';
import type { PostureFacts } from './facts.ts';
import { followLineage, type Lineage, NO_LINEAGE } from './lineage.ts';
import { remediesFor } from './remedies.ts';
import { type Snapshot, takeSnapshot } from './snapshot.ts';
import { listedCause } from './unknown-causes.ts';

export type PostureReport = ReturnType<typeof postureReport>;

export function postureReport(
  facts: PostureFacts,
  recorded: Baseline | undefined,
  lineage: Lineage = NO_LINEAGE,
) {
  const origins = facts.brokers.map(({ origin }) => origin);
  const checked = runChecks(facts);
  const snapshot = takeSnapshot(facts.brokers, facts.versions);
  const { baseline, rows: successions = [] } = recorded ? followLineage(recorded, origins, lineage) : {};
  // Comparing a snapshot with itself finds what it lacks to serve as a baseline.
  const earlier = baseline === undefined ? snapshot : baseline.snapshot;
  const drifted = [
    ...successions,
    ...(earlier ? driftRows(earlier, snapshot, facts.history?.budgetLosses) : []),
  ];
  const { fail = [], unknown = [], pass = [] } = Object.groupBy(drifted, ({ result }) => result);
  const rows = [...checked, ...fail, ...unknown];
  const compared = baseline && compare(checked, baseline, origins);
  // A drift row in the baseline accepts nothing: the same setting can be weakened again.
  const changes = compared && {
    ...compared,
    newFailures: [...fail, ...compared.newFailures],
    otherChanges: pass,
  };
  const open = rows.filter((row) => isJudged(row) && row.result === 'unknown');
  return {
    origins,
    generatedAt: new Date(facts.now).toISOString(),
    gaps: gapsOf(facts, snapshot, new Set(open.map(({ check }) => check))),
    checks: [...Object.keys(CHECKS), 'policy-drift', 'settings-drift'],
    rows,
    acceptedRisks: facts.brokers.flatMap(acceptedRisksOf),
    changes: changes ?? null,
    remedies: {
      failures: remediesFor(changes?.newFailures ?? failuresIn(rows), origins.length > 1),
      unknown: remediesFor(open, origins.length > 1),
    },
    hints: [...baselineHints(earlier, snapshot), ...problemsOf(facts, 'notes')],
    snapshot,
  };
}

function acceptedRisksOf({ origin, access }: PostureFacts['brokers'][number]) {
  return (access?.risks ?? [])
    .filter(({ accepted }) => accepted !== '')
    .map(({ id, about, summary, accepted }) => ({ origin, id, about, summary, reason: accepted }));
}

export function failuresIn(rows: readonly PostureRow[]): PostureRow[] {
  return rows.filter((row) => isJudged(row) && row.result === 'fail');
}

/** Such a rule passes `rule-limit`, but its quorum or limits do not bound every use. */
export function withAlternatives(rows: readonly PostureRow[]): PostureRow[] {
  return rows.filter(
    ({ check, result, detail }) => check === 'rule-limit' && result === 'pass' && detail !== '',
  );
}

function problemsOf({ brokers }: PostureFacts, kind: 'gaps' | 'notes'): string[] {
  return brokers.flatMap(({ detector }) => detectorProblems(detector)[kind]);
}

/** @param unknown the checks that have an unknown result */
function gapsOf(facts: PostureFacts, { policies, brokers }: Snapshot, unknown: ReadonlySet<string>): Gap[] {
  const gaps = [...facts.gaps];
  if (policies.length > 1) {
    gaps.push(
      unreadGap(
        `the brokers' policies differ, and the checks of rules and keys used only that of ${brokers[0]?.origin}`,
      ),
    );
  }
  if (unknown.has('rotation-overdue')) gaps.push(...(facts.overdue?.gaps ?? []));
  if (unknown.has('open-finding')) gaps.push(...unreadGaps(problemsOf(facts, 'gaps')));
  if (unknown.size > 0) {
    gaps.push(unreadGap(`these checks have unknown results: ${[...unknown].join(', ')}`));
  }
  return gaps;
}

function baselineHints(earlier: Snapshot | undefined, { keys }: Snapshot): Text[] {
  const renew = advice`Write a new one with ${suggest(lastmileLine`audit posture --out posture.json`)}.`;
  if (earlier === undefined) {
    return [advice`The baseline holds no policy or settings, so drift in them was not checked. ${renew}`];
  }
  const { size } = new Set(keys).difference(new Set(earlier.keys));
  if (size === 0) return [];
  return [
    advice`The baseline lacks ${String(size)} of the keys, so wider access to them may only be listed. ${renew}`,
  ];
}

/** Counts the remedies that the report's lists lack. */
export function omittedRemedies({ rows, changes, origins, remedies }: PostureReport): number {
  const unknown = rows.filter((row) => isJudged(row) && row.result === 'unknown');
  const all = remediesFor(
    [...(changes?.newFailures ?? failuresIn(rows)), ...unknown],
    origins.length > 1,
    Infinity,
  );
  return all.length - remedies.failures.length - remedies.unknown.length;
}

function detailOf({ detail }: PostureRow): Text {
  return listedCause(detail) ?? detail;
}

function rowTable(rows: readonly PostureRow[]): Block[] {
  return table(rows, {
    Check: (row) => row.check,
    Subject: (row) => row.subject,
    Detail: detailOf,
  });
}

function byCause(rows: readonly PostureRow[]): Block[] {
  const causes = Map.groupBy(rows, ({ check, detail }) => `${check}: ${detail}`);
  return [...causes.values()].map((own) => ({
    type: 'fields',
    fields: [
      ['Cause', concat(own.slice(0, 1).flatMap((row) => [`${row.check}: `, detailOf(row)]))],
      ['Count', own.length > 1 ? formatCount(own.length) : ''],
      ['Subjects', own.map(({ subject }) => subject).join(', ')],
    ],
  }));
}

/** @param isGrouped states each cause once, with all of its subjects */
export function postureDocument(
  { origins, generatedAt, gaps, rows, acceptedRisks, changes, remedies, hints }: PostureReport,
  isGrouped = false,
): Document {
  const listed = (some: readonly PostureRow[] = []) => (isGrouped ? byCause(some) : rowTable(some));
  const failures = changes?.newFailures ?? failuresIn(rows);
  const { length } = failures;
  const lead = `${changes ? 'New failures since the baseline' : 'Failures'}: ${gaps.length > 0 ? 'at least ' : ''}${length}.`;
  const calm = gaps.length + hints.length > 0 ? 'warning' : 'good';
  return {
    title: 'Posture report',
    subtitle: `${origins.join(', ')}, ${formatTime(generatedAt)}`,
    gaps: textsOf(gaps),
    sections: sectionsOf({
      '': [notice(length > 0 ? 'bad' : calm, lead), hints.map((hint) => notice('warning', hint))],
      [changes ? 'New failures' : 'Failures']: listed(failures),
      'What to do': [list(remedies.failures)],
      'Risks that the configuration accepts': table(acceptedRisks, {
        Broker: ({ origin }) => origin,
        Alarm: ({ id }) => id,
        Token: ({ about }) => about.join(', '),
        Reason: ({ reason }) => reason,
      }),
      'Other changes since the baseline': listed(changes?.otherChanges),
      'Failures of a kind that the baseline accepts': listed(changes?.similarFailures),
      Fixed: listed(changes?.fixed),
      'Failures of checks that are newer than the baseline': listed(changes?.newChecks),
      'Known failures': listed(changes?.knownFailures),
      'Rules that accept a certificate file from anywhere': listed(listedFromAnywhere(rows)),
      'Rules with declared alternatives': listed(withAlternatives(rows)),
      'Recent PINs': listed(rows.filter(({ check, result }) => check === 'pin-age' && result === 'pass')),
      'Rules with no recorded use': listed(rows.filter((row) => !isJudged(row) && row.result !== 'pass')),
      Unknown: listed(rows.filter((row) => isJudged(row) && row.result === 'unknown')),
    }),
  };
}
