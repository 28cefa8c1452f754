/** Summarizes the posture report for one screen, with one item for each check that fails. */

import { textsOf } from '../../../audit/history/verdict.ts';
import { concat } from '../../../common/advice.ts';
import { formatCount } from '../../../evidence/document/format.ts';
import { listedFromAnywhere } from '../../../evidence/reports/posture/certificate-from-anywhere.ts';
import { isJudged, type PostureRow } from '../../../evidence/reports/posture/checks.ts';
import {
  failuresIn,
  type PostureReport,
  withAlternatives,
} from '../../../evidence/reports/posture/report.ts';
import { someOf } from '../../../evidence/shared/lists.ts';
import type { Screen } from '../../shared/screen.ts';

/** The subjects follow each of these. Any other check reports events, and its first row speaks for it. */
const CAUSES: Readonly<Record<string, string>> = {
  governance: 'one person can change the',
  'destruction-approval': 'one person can destroy',
  'bearer-tokens': 'a bearer token can satisfy rule',
  'rule-limit': 'no limit or quorum in rule',
  'dry-run': 'nothing is denied by rule',
  'rotation-schedule': 'no schedule for',
  'rotation-overdue': 'rotation is due for',
  replicas: 'fewer than two replicas of',
  'software-token': 'hardware is not known to protect',
  'extra-usages': 'the PIN permits other uses of',
  'pin-custody': 'no sealed PIN for',
  'pin-age': 'no recent PIN change for',
  'process-isolation': 'processes share one user at',
  witness: 'no quorum of witnesses for',
  'usage-counts': 'no usage count from',
  detection: 'off or stalled at',
};
const ITEM_COLUMNS = 96;

export function postureScreen(report: PostureReport): Screen {
  const { rows, changes, remedies, hints } = report;
  const failures = changes?.newFailures ?? failuresIn(rows);
  const eventsFirst = failures.toSorted((a, b) => Number(a.check in CAUSES) - Number(b.check in CAUSES));
  const causes = [...Map.groupBy(eventsFirst, ({ check }) => check)];
  const lead = leadOf(report, failures.length, causes.length);
  const steps = causes.flatMap(([check]) => remedies.failures.find(({ parts }) => parts[0] === check) ?? []);
  const others = {
    'known failures': changes?.knownFailures,
    'failures of an accepted kind': changes?.similarFailures,
    'failures of newer checks': changes?.newChecks,
    fixed: changes?.fixed,
    'other changes': changes?.otherChanges,
    'unknown results': rows.filter((row) => isJudged(row) && row.result === 'unknown'),
    'rules that accept a certificate from anywhere': listedFromAnywhere(rows),
    'rules with declared alternatives': withAlternatives(rows),
    'rules with no recorded use': rows.filter((row) => !isJudged(row) && row.result !== 'pass'),
    'risks that the configuration accepts': report.acceptedRisks,
  };
  const counts = Object.entries(others).flatMap(([name, some]) =>
    some?.length ? `${name} (${formatCount(some.length)})` : [],
  );
  return {
    gaps: textsOf(report.gaps),
    // A hint says what was not checked, so it comes before good news.
    conclusion: failures.length > 0 ? [lead, concat(hints, ' ')] : [concat(hints, ' '), lead],
    lists: [
      { title: 'Causes', items: causes.map(causeLine), least: causes.length },
      { title: 'What to do', items: steps },
    ],
    summary: [
      ['Checked', someOf(report.origins)],
      ['Also', counts.join(', ')],
    ],
    details: 'each subject and the reason for its result',
  };
}

function leadOf({ changes, gaps }: PostureReport, failures: number, causes: number): string {
  const noun = failures === 1 ? 'failure' : 'failures';
  const what = changes ? `new ${noun} since the baseline` : noun;
  if (failures === 0) return gaps.length > 0 ? `This incomplete report shows no ${what}.` : `No ${what}.`;
  const count = `${gaps.length > 0 ? 'At least ' : ''}${formatCount(failures)}`;
  return `${count} ${what}, with ${causes} ${causes === 1 ? 'cause' : 'causes'}.`;
}

/** Names as many subjects as fit on the line. */
function causeLine([check, rows]: readonly [string, readonly PostureRow[]]): string {
  const name = `${check} (${formatCount(rows.length)})`;
  const cause = CAUSES[check];
  if (cause === undefined) {
    return `${name}${rows.length > 1 ? ', such as' : ':'} ${rows[0]?.subject}: ${rows[0]?.detail}`;
  }
  const subjects = rows.map(({ subject }) => subject);
  const naming = (most: number): string => `${name}: ${cause} ${someOf(subjects, most)}`;
  return [3, 2].map(naming).find(({ length }) => length <= ITEM_COLUMNS) ?? naming(1);
}
