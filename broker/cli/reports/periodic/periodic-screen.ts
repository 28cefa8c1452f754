/** Summarizes the periodic report for one screen. */

import { textsOf } from '../../../audit/history/verdict.ts';
import { type CommandLine, lastmileLine, withOptions } from '../../../base/command-hint.ts';
import { type Advice, commandStep } from '../../../common/advice.ts';
import { plainText } from '../../../evidence/document/builders.ts';
import { formatPeriod, formatTime } from '../../../evidence/document/format.ts';
import { type SubjectContainment, selectorOf } from '../../../evidence/impact/finding-containment.ts';
import {
  type AccessChange,
  authorsLine,
  isSingleEntry,
  ranked,
} from '../../../evidence/reports/access-history/access-changes.ts';
import { SELF_GRANT } from '../../../evidence/reports/access-history/description.ts';
import { detectorWarnings } from '../../../evidence/reports/blocks.ts';
import { changeLine, rollbacksFirst } from '../../../evidence/reports/key-changes.ts';
import { describeChange } from '../../../evidence/reports/log-records.ts';
import { type Destruction, describeKeyChange } from '../../../evidence/reports/periodic/key-life.ts';
import type { PeriodicReport } from '../../../evidence/reports/periodic/periodic.ts';
import { totalsOf } from '../../../evidence/reports/periodic/periodic-document.ts';
import { neededApproval, usesText } from '../../../evidence/reports/periodic/unapproved-uses.ts';
import { someOf, tally } from '../../../evidence/shared/lists.ts';
import { WRONG_NETWORK } from '../../../incident/anomaly/signals.ts';
import { KEY_FREEZE } from '../../../incident/impact/freezes.ts';
import { statField } from '../../document/terminal.ts';
import { shortened } from '../../shared/layout.ts';
import { ITEM_LENGTH, type Screen } from '../../shared/screen.ts';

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
      largest(
        tally(report.refused, ({ reason }) => reason || 'various'),
        2,
        'reason',
      ),
    ],
    [
      'Findings',
      largest(
        tally(report.findings, ({ signal }) => signal),
        3,
        'signal',
      ),
    ],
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
      { title: 'Destructions, newest first', items: report.destructions.toReversed().map(destructionLine) },
      {
        title: 'Access changes, most dangerous first',
        items: ranked(changes).map(accessLine),
      },
      {
        title: 'Rotations and rollbacks',
        items: rollbacksFirst(report.rotations).map((one) => changeLine(one)),
      },
    ],
    summary: [
      ['Period', formatPeriod(report)],
      ...totals,
      ['Without approval', unapprovedTotal(report)],
      ['New administrators', joined(changes, 'administrators')],
      ['Removed administrators', removedAdministrators(changes)],
      ['New operators', joined(changes, 'operators')],
      ['New approvers', joined(changes, 'approvers')],
      [
        'Busiest keys',
        largest(
          tally(report.keys, ({ name }) => name),
          2,
          'key',
        ),
      ],
      ['Overdue keys', someOf(report.overdueRotations.keys?.map(({ key }) => key) ?? [])],
    ],
    details: 'each verdict, finding, refusal, emergency use, key change and access change',
  };
}

/** Always has a value, because auditors run the report to ask this. */
function unapprovedTotal({ unapprovedUses, unreadPolicies, gaps, acceptedGaps }: PeriodicReport): string {
  const needed = unapprovedUses.filter(neededApproval);
  const isPartial = gaps.length + acceptedGaps.length > 0;
  if (needed.length > 0) {
    const uses = usesText(needed.reduce((all, { count }) => all + count, 0));
    return `${isPartial ? 'at least ' : ''}${uses} of ${someOf(
      needed.map(({ key }) => key),
      2,
    )}`;
  }
  if (unreadPolicies.length > 0) return 'not known: a policy could not be read';
  const none = `${isPartial ? 'none found' : 'none'} where it was needed`;
  const others = someOf(
    unapprovedUses.map(({ operation, key }) => `${operation} with ${key}`),
    2,
  );
  return others === '' ? none : `${none}; never needed for ${others}`;
}

function destructionLine(one: Destruction): string {
  const what = plainText([formatTime(one.time), ' ', describeKeyChange(one), ', ', authorsLine(one)]);
  return one.reason === '' ? what : `${what}: ${one.reason}`;
}

/** Gives one step for each cause, with the command for its first subject. */
function* stepsOf({ containment, findings, overdueRotations }: PeriodicReport): Generator<Advice> {
  const unresolved = containment.filter(({ verdict }) => verdict !== 'contained');
  const misused = unresolved.find(({ isDeniedCopy }) => !isDeniedCopy);
  if (misused !== undefined) {
    yield commandStep('List the steps that would contain it', impactCommand(misused));
  }
  yield* deniedCopySteps(unresolved.filter(({ isDeniedCopy }) => isDeniedCopy));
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

function impactCommand(misused: SubjectContainment): CommandLine {
  return withOptions(lastmileLine`audit impact`, selectorOf(misused));
}

function* deniedCopySteps(copies: readonly SubjectContainment[]): Generator<Advice> {
  if (copies.some(({ verdict }) => verdict === 'not-contained')) {
    yield commandStep(
      `Follow the steps of the ${WRONG_NETWORK} finding, which keep the workload running`,
      lastmileLine`findings list --all`,
    );
  }
  const frozen = copies.find(({ verdict }) => verdict !== 'not-contained');
  if (frozen === undefined) return;
  yield commandStep(
    'Check that the workload has used keys only from its own addresses',
    lastmileLine`audit query --workload ${frozen.name} --decision allow --count-by peer`,
  );
}

/** A bare "and 1 more" after counts would read as one more request. */
function largest(tallied: readonly string[], most: number, noun: string): string {
  const shown = tallied.slice(0, most).join(', ');
  const rest = tallied.length - most;
  if (rest <= 0) return shown;
  return `${shown} and ${rest} other ${noun}${rest === 1 ? '' : 's'}`;
}

/** Names those who joined the role, newest first, even if the list has no room for their changes. */
function joined(changes: readonly AccessChange[], role: string): string {
  const risks = changes.toReversed().flatMap((change) => change.risks);
  return someOf(
    risks.flatMap((risk) => (risk.role === role ? (risk.who ?? []) : [])),
    4,
  );
}

function removedAdministrators(changes: readonly AccessChange[]): string {
  const differences = changes.toReversed().flatMap((change) => change.differences ?? []);
  const removals = differences.filter(({ kind, change }) => kind === 'administrator' && change === 'removed');
  return someOf(
    removals.map(({ who }) => who),
    4,
  );
}

/** Room for the count of a change's other parts, and for the mark of a grant to oneself. */
const NOTES_LENGTH = 56;

/** Gives the worst of a change, and counts the rest. */
function accessLine(change: AccessChange): string {
  const what = plainText([formatTime(change.time), ' ', describeChange(change), ', ', authorsLine(change)]);
  const why = isSingleEntry(change) ? reasonOf(change) : worstOf(change, ITEM_LENGTH - what.length);
  return why === '' ? what : `${what}: ${why}`;
}

function reasonOf({ reason, isSelfGrant }: AccessChange): string {
  return isSelfGrant ? `${reason} (${SELF_GRANT})` : reason;
}

/** Counts the other risks and the removals. A grant to oneself is mentioned wherever it ranks, and however long its sentence is. */
function worstOf({ risks, sentences, differences, isSelfGrant }: AccessChange, room: number): string {
  const removals = differences?.filter(({ change }) => change === 'removed') ?? [];
  const notable = new Set([...risks, ...removals].map(({ text }) => text));
  const [whole = '', ...rest] = risks.length > 0 ? notable : sentences;
  const hasNotes = rest.length > 0 || isSelfGrant;
  const first = hasNotes ? String(shortened(whole, Math.max(room - NOTES_LENGTH, NOTES_LENGTH), '…')) : whole;
  const notes = rest.length === 0 ? [] : [`and ${rest.length} more in this change`];
  if (isSelfGrant && !first.includes(SELF_GRANT)) notes.push(SELF_GRANT);
  return notes.length === 0 ? first : `${first} (${notes.join('; ')})`;
}
