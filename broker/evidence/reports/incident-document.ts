/** Lays out an incident report for people to read. */

import { textsOf } from '../../audit/history/verdict.ts';
import { advice, mention } from '../../common/advice.ts';
import { type Assessment, supportedBy } from '../../incident/impact/assessment.ts';
import { code, joined, notice, paragraph } from '../document/builders.ts';
import type { Block, Document, Inline, Stat } from '../document/document.ts';
import { formatCount, formatTime } from '../document/format.ts';
import { harmOf } from '../impact/conclusion.ts';
import { mustBeRotated } from '../impact/next-steps.ts';
import { lastingTables, otherUseTables, pairText, recordTables, type Table } from '../impact/tables.ts';
import type { Compromise } from '../impact/theft.ts';
import { apartSentences, leadingPart, OTHER_USE, scopedVerdict } from '../impact/theft-text.ts';
import * as part from './blocks.ts';
import { actor, cited, table, when } from './blocks.ts';
import type { IncidentReport } from './incident.ts';
import { openingSentences } from './incident-opening.ts';
import { byTime, describeChange } from './log-records.ts';

const HARMS = {
  exposed: 'the key may be stolen',
  misused: "the attacker's results are accepted until it is withdrawn",
  issued: 'signed JWTs or certificates, which expire',
  'data-lost': 'disclosed plaintexts or data keys',
};
const OUTCOMES = { done: '', failed: 'failed', unknown: 'outcome unknown', 'no-effect': 'dry run or search' };
const MAX_WORKLOADS = 5;
export const NO_SUBJECT =
  'Not assessed: no freeze, compromised key or acknowledged finding with this reference names a subject.';

/** Formats a duration in its two largest units, such as `3 min 20 s`. */
function elapsed(ms: number | null): string {
  if (ms === null || ms < 1000) return ms === null ? 'n/a' : `${ms} ms`;
  const amounts = {
    d: ms / 86_400_000,
    h: (ms / 3_600_000) % 24,
    min: (ms / 60_000) % 60,
    s: (ms / 1000) % 60,
  };
  const parts = Object.entries(amounts).map(([unit, n]) => (n >= 1 ? `${Math.floor(n)} ${unit}` : ''));
  return parts.slice(parts.findIndex(Boolean)).slice(0, 2).join(' ').trim();
}

export function responseTime({ ms, text }: IncidentReport['timeToFreeze']): string {
  return ms === null ? text : `${elapsed(ms)}, ${text}`;
}

export function rotationCaveat({ rotations, merged }: IncidentReport): string {
  const rotating = rotations.filter(({ state }) => state === 'under way').map(({ key }) => key);
  const isOpen = merged.keys.some((one) => mustBeRotated(one) && !rotating.includes(one.key));
  return isOpen ? '; other keys are still to be rotated' : '';
}

export function nothingOpen(report: IncidentReport): string {
  return supportedBy(report.merged.search, {
    complete: part.noneIn(report),
    uncertain: 'None was found, but the log cannot rule out further steps.',
    incomplete: part.noneIn(report.merged),
  });
}

export function incidentDocument(report: IncidentReport & { detector?: string | null }): Document {
  const { start, open, impact, merged, timeToFreeze, timeToRotate } = report;
  const measured = (time: typeof timeToFreeze): Inline => [
    responseTime(time),
    time.to ? [' (', when(time.to), ')'] : '',
  ];
  const { theft } = merged;
  const { uses } = leadingPart(merged);
  const stats: Stat[] = [
    { label: 'Time to freeze', value: elapsed(timeToFreeze.ms) },
    { label: 'Time to rotate', value: elapsed(timeToRotate.ms) },
    { label: 'Affected key uses', value: impact.length > 0 ? uses : 'n/a', tone: uses ? 'bad' : undefined },
    ...(theft === undefined ? [] : [{ label: 'Other key uses', value: theft.other.uses }]),
    { label: 'Actions taken', value: report.actions.length },
    { label: 'Still open', value: open.length, tone: open.length > 0 ? 'warning' : undefined },
  ];
  const subjects = report.subjects.map(({ kind, name, frozen, unfrozen }): Inline => {
    const state = unfrozen ? [', unfrozen in ', cited(unfrozen)] : frozen && [', frozen in ', cited(frozen)];
    return [`Affected ${kind} `, code(name), state ?? ''];
  });
  const basis = `The assessment starts ${report.impactBasis}. It includes legitimate uses by the same subjects.`;
  const sections = part.sectionsOf({
    '': [
      openingSentences(report).map((sentence) => paragraph(sentence)),
      headline(report),
      { type: 'stats', stats },
      report.notes.map((note) => notice('warning', note)),
    ],
    Summary: [
      part.list(subjects),
      part.fields({
        [theft === undefined ? 'Key uses' : 'Key uses of these subjects']:
          merged.uses &&
          `${formatCount(report.usesBefore)} before the first sign (${formatTime(report.firstSignAt, 'second')}), ${formatCount(merged.uses - report.usesBefore)} from then on`,
        'Times run from': [`${start.text} (`, when(start), ')'],
        'Time to freeze': measured(timeToFreeze),
        'Time to rotate': [measured(timeToRotate), rotationCaveat(report)],
      }),
    ],
    'Still open': open.length > 0 ? part.list(open) : [paragraph(nothingOpen(report))],
    Impact: [
      impact.length > 0 ? paragraph(basis) : notice('warning', NO_SUBJECT),
      verdicts(leadingPart(merged)),
      (theft === undefined ? report.assessments : [theft.impact]).flatMap(figures),
      part.list(merged.notes.map((note) => ['Note: ', note, '.'])),
    ],
    [OTHER_USE]: otherUseBlocks(merged),
    'Timeline and actions taken': [part.detectorNotice(report.detector ?? null), timeline(report)],
    Rotations: table(report.rotations, {
      Key: ({ key }) => code(key),
      State: ({ state }) => state,
      Started: ({ started }) => when(started),
      'New version active after': ({ started, activated: end }) =>
        end ? [`${elapsed(Date.parse(end.time) - Date.parse(started.time))} `, cited(end)] : '',
    }),
    'Commands that do not count as actions': table(report.attempts, {
      When: when,
      Command: describeChange,
      Result: ({ outcome, error }) => [OUTCOMES[outcome], error ? `: ${error}` : ''],
      By: actor,
    }),
    'Requests that name the incident, which affect no figure': table(report.claims, {
      Workload: ({ workload }) => code(workload),
      "The workload's unverified claim": ({ text }) => text,
      Requests: ({ count }) => count,
      Latest: cited,
    }),
  });
  return {
    title: `Incident report ${report.reference}`,
    subtitle: `Generated from the audit log on ${formatTime(report.generatedAt, 'second')}`,
    gaps: textsOf(report.gaps),
    sections: [...sections, part.CITATION_NOTE],
  };
}

function headline({ impact, merged, containment }: IncidentReport): Block {
  if (impact.length === 0) return notice('warning', ['The impact is not assessed. ', containment]);
  const names = [...new Set(leadingPart(merged).activity.map(({ workload }) => workload))];
  const more = names.length > MAX_WORKLOADS ? ` and ${formatCount(names.length - MAX_WORKLOADS)} more` : '';
  const callers = [
    ' The requests came from ',
    joined(names.slice(0, MAX_WORKLOADS).map((name) => code(name))),
    `${more}.`,
  ];
  const isHarmed = merged.uses + merged.keys.length > 0;
  return notice(isHarmed ? 'bad' : 'warning', [
    harmOf(merged),
    names.length > 0 ? callers : '',
    apartSentences(merged).map((sentence) => ` ${sentence}`),
    [' ', scopedVerdict(merged, containment)],
  ]);
}

function timeline(report: IncidentReport): Block[] {
  const events = [
    ...report.findings.map((one) => {
      const name = { text: `Finding ${one.id}`, tone: 'bad' as const };
      const evidence = one.leaves.slice(0, 3).map((leaf) => [' ', cited({ ...one, leaf })]);
      const about = one.workload && [' ', code(one.workload)];
      return {
        ...one,
        what: [name, about, `: ${part.findingText(one)}`, evidence],
        who: 'the broker',
        reason: '',
      };
    }),
    ...report.actions.map((one) => ({ ...one, what: describeChange(one), who: actor(one) })),
    ...report.emergencyUses.map((one) => ({
      ...one,
      what: [
        `Emergency access: ${one.operation} `,
        code(one.key),
        ' under ',
        code(one.rule),
        `, uses: ${one.count}`,
      ],
      who: code(one.workload),
      reason: [one.ticket, one.reason].filter(Boolean).join(': '),
    })),
  ].sort((one, other) => byTime(one, other) || one.leaf - other.leaf);
  return table(
    events,
    { When: when, Event: ({ what }) => what, By: ({ who }) => who, Reason: ({ reason }) => reason },
    part.noneIn(report),
  );
}

/** Lists each key version and each owner of disclosed data once, for all logs and subjects. */
function verdicts({ keys, encryptionContexts, records, search }: Assessment): Block[] {
  const { disclosed, without } = encryptionContexts;
  const unlisted = disclosed.count - disclosed.listed.length;
  const isPartial = search.extent === 'incomplete';
  const owners = part.fields({
    ...(disclosed.count > 0 && {
      'Encryption contexts disclosed': [
        joined(disclosed.listed.map(pairText)),
        unlisted > 0 ? advice` and ${String(unlisted)} more, which ${mention('audit impact')} lists` : '',
        isPartial ? '; there may be others' : '',
      ],
    }),
    'Disclosed without an encryption context': without || '',
  });
  return [
    ...table(keys, {
      'Key version': ({ key, version }) => code(`${key}@${version}`),
      Harm: ({ harm }) => [HARMS[harm], isPartial && harm !== 'exposed' ? '; worse is not ruled out' : ''],
      'State now': ({ standing, state }) => [standing.replace('-', ' '), state ? [' ', cited(state)] : ''],
    }),
    ...(disclosed.count + without > 0 ? [owners] : []),
    ...Object.values(recordTables(records)).flatMap(recordBlocks),
  ];
}

function otherUseBlocks(merged: Compromise): Block[] {
  const [uses, keys] = otherUseTables(merged, Number.POSITIVE_INFINITY);
  if (uses === undefined || keys === undefined) return [];
  const further = [keys, ...lastingTables(merged, Number.POSITIVE_INFINITY)];
  return [...tableBlocks(uses), ...further.flatMap(recordBlocks)];
}

function tableBlocks({ shared, head, rows }: Table): Block[] {
  return [part.fields(Object.fromEntries(shared)), { type: 'table', columns: head, rows, empty: '' }];
}

function recordBlocks(listed: Table): Block[] {
  const { title, count, rows } = listed;
  if (count === 0) return [];
  const more = count > rows.length ? advice` ${mention('audit impact')} lists them all.` : '';
  return [paragraph([`${title} (${formatCount(count)}).`, more]), ...tableBlocks(listed)];
}

function figures(report: IncidentReport['assessments'][number]): Block[] {
  const { since = '', until, peers, jwts, certificates, sshCertificates: ssh } = report;
  const more = peers.count - peers.listed.length;
  return [
    part.fields({
      Assessed: joined(report.suspects.map(({ kind, name }) => [`${kind} `, code(name)])),
      Period: [when({ time: since }), ' to ', until ? when({ time: until }) : 'now'],
      Signed: report.signed.count,
      Decrypted: report.decrypted.count,
      'MACs computed': report.maced.count,
      'Data keys exposed': report.dataKeys.count,
      'Decryptions that may have exposed a data key': report.dataKeys.untraced,
      'JWTs that may still be valid': jwts.count + jwts.unexamined,
      'Certificates that may still be valid':
        certificates.count + certificates.unexamined + ssh.count + ssh.unexamined,
      'Rejected ciphertexts': report.rejected.count || '',
      'Outcome unknown': report.unknown.count,
      'Source addresses': peers.listed.map(({ peer }) => peer).join(', ') + (more ? ` and ${more} more` : ''),
    }),
    ...table(
      report.activity,
      {
        Operation: ({ kind, operation }) => [operation, kind === 'refusals' ? ' (merged repeats)' : ''],
        Key: ({ key }) => code(key),
        Outcome: (one) => [one.outcome.replace('released', 'succeeded'), one.reason && `: ${one.reason}`],
        Entries: ({ count }) => count,
        First: ({ firstLeaf: leaf, firstOrigin: origin }) => cited({ origin, leaf }),
        Last: ({ lastLeaf: leaf, lastOrigin: origin }) => cited({ origin, leaf }),
      },
      `No request was found in this period${report.gaps.length > 0 ? ', but the report is incomplete' : ''}.`,
      20,
    ),
  ];
}
