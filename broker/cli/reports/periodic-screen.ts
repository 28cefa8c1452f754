/** Summarizes the periodic report for one screen. */

import { textsOf } from '../../audit/history/verdict.ts';
import { type Advice, commandStep } from '../../common/advice.ts';
import { type CommandLine, lastmileLine } from '../../common/command-hint.ts';
import { KEY_FREEZE } from '../../incident/impact/freezes.ts';
import { plainText } from '../document/builders.ts';
import { formatPeriod, formatTime } from '../document/format.ts';
import { statField } from '../document/terminal.ts';
import type { SubjectContainment } from '../investigation/impact/finding-containment.ts';
import { type Screen, someOf, tally } from '../shared/screen.ts';
import { actor, detectorWarnings } from './blocks.ts';
import { describeChange } from './log-records.ts';
import type { PeriodicReport } from './periodic.ts';
import { byImportance, changeText, totalsOf } from './periodic-document.ts';

export function periodicScreen(report: PeriodicReport): Screen {
  const [worstNews = report.headline.text, ...otherNews] = report.news;
  const subjects = (label: string, verdict: SubjectContainment['verdict']): string => {
    const names = report.containment.filter((one) => one.verdict === verdict).map(({ name }) => name);
    return names.length === 0 ? '' : `${label}: ${someOf(names, 2)}.`;
  };
  const caveats = [...detectorWarnings(report.detector), ...report.notes];
  const isQuiet = report.news.length === 0;
  // The entry for a credential's key is part of that credential's freeze.
  const changes = report.accessChanges.filter(
    ({ detail }) => !KEY_FREEZE.test(`${detail.what} ${detail.whom}`),
  );
  const gap = someOf(report.acceptedGaps, 1);
  const causes = new Map([
    [
      'Refused requests',
      someOf(
        tally(report.refused, ({ reason }) => reason || 'various'),
        2,
      ),
    ],
    ['Findings', someOf(tally(report.findings, ({ signal }) => signal))],
  ]);
  const totals = totalsOf(report)
    .map(statField)
    .map(([name, total]) => [name, [total, causes.get(name)].filter(Boolean).join(': ')] as const);
  return {
    gaps: textsOf(report.gaps),
    conclusion: [
      subjects('Not contained', 'not-contained'),
      subjects('Not shown to be contained', 'unknown'),
      gap && `The figures omit a gap: ${gap}`,
      // The caveats limit what good news is worth, so they come before it.
      isQuiet ? caveats.join(' ') : '',
      worstNews,
    ],
    lists: [
      { title: 'What to do', items: [...stepsOf(report)], least: 2 },
      { title: 'Also note', items: isQuiet ? [] : [...otherNews, ...caveats], least: 3 },
      { title: 'Access changes', items: byImportance(changes).map(changeLine) },
    ],
    summary: [
      ['Period', formatPeriod(report)],
      ...totals,
      [
        'Busiest keys',
        someOf(
          tally(report.keys, ({ name }) => name),
          2,
        ),
      ],
      ['Overdue keys', someOf(report.overdueRotations.keys?.map(({ key }) => key) ?? [])],
    ],
    details: 'each verdict, finding, refusal, emergency use and access change',
  };
}

/** Gives one step for each cause, with the command for its first subject. */
function* stepsOf({ containment, findings, overdueRotations }: PeriodicReport): Generator<Advice> {
  const unresolved = containment.find(({ verdict }) => verdict !== 'contained');
  if (unresolved !== undefined) {
    yield commandStep('List the steps that would contain it', impactCommand(unresolved));
  }
  const open = findings.filter(({ acknowledged }) => !acknowledged);
  if (open.some(({ signal }) => signal === 'reconciliation')) {
    yield commandStep('Investigate the open findings of reconciliation', lastmileLine`audit reconcile`);
  }
  if (open.some(({ signal }) => signal !== 'reconciliation')) {
    yield commandStep('Review the open findings', lastmileLine`findings list`);
  }
  const [overdue] = overdueRotations.keys ?? [];
  if (overdue !== undefined) {
    yield commandStep('Rotate each overdue key', lastmileLine`keys rotate ${overdue.key} --reason '…'`);
  }
  const stalled = someOf(overdueRotations.stalled?.map(({ key }) => key) ?? []);
  if (stalled !== '') {
    yield commandStep(`Finish the rotation of ${stalled}`, lastmileLine`keys rotation list`);
  }
}

function impactCommand({ kind, name, since }: SubjectContainment): CommandLine {
  if (kind === 'token') return lastmileLine`audit impact --token ${name} --since ${since}`;
  return lastmileLine`audit impact --workload ${name} --since ${since}`;
}

function changeLine(change: PeriodicReport['accessChanges'][number]): string {
  const what = plainText([formatTime(change.time), ' ', describeChange(change), ', by ', actor(change)]);
  const details = changeText(change);
  return details === '' ? what : `${what} (${details})`;
}
