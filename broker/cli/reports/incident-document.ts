/** Lays out an incident report for people to read. */

import type { ImpactReport } from '../../incident/impact/report.ts';
import type { Block, Document, Inline, Section, Stat } from '../document/document.ts';
import { formatCount, formatTime } from '../document/format.ts';
import { CITATION_NOTE, cited, code, formatElapsed, tableOf } from './blocks.ts';
import type { IncidentReport } from './incident.ts';
import { byTime, type Change, describeChange } from './log-records.ts';

const HARMS = {
  exposed: 'the key may be stolen',
  misused: "the attacker's results are accepted until it is withdrawn",
  issued: 'signed JWTs or certificates, which expire',
  'data-lost': 'disclosed plaintexts or data keys',
} as const;
const OUTCOMES = {
  failed: 'refused or failed',
  unknown: 'outcome unknown',
  'no-effect': 'dry run or search',
};

const at = (time: string): string => formatTime(time, 'second');
const actor = ({ by, byBroker }: Change): Inline =>
  by === 'lastmile' ? 'the broker, automatically' : [byBroker ? 'the broker, for ' : '', code(by)];

export function incidentDocument(report: IncidentReport): Document {
  const { start, open, attempts, claims, impact } = report;
  const none = report.gaps.length > 0 ? 'None was found, but the report is incomplete.' : 'None.';
  const optional = (title: string, isShown: boolean, ...blocks: Block[]): Section[] =>
    isShown ? [{ title, blocks }] : [];
  const elapsed = (label: string, { ms }: IncidentReport['timeToFreeze']): Stat => ({
    label,
    value: ms === null ? 'n/a' : formatElapsed(ms),
  });
  const measured = ({ to, text }: IncidentReport['timeToFreeze']): Inline => [
    text,
    to ? [` (${at(to.time)}, `, cited(to), ')'] : '',
  ];
  const uses = impact.reduce((sum, one) => sum + one.uses, 0);
  const stats: Stat[] = [
    elapsed('Time to freeze', report.timeToFreeze),
    elapsed('Time to rotate', report.timeToRotate),
    {
      label: 'Affected key uses',
      value: impact.length > 0 ? uses : 'n/a',
      tone: uses > 0 ? 'bad' : undefined,
    },
    { label: 'Actions taken', value: report.actions.length },
    { label: 'Still open', value: open.length, tone: open.length > 0 ? 'warning' : undefined },
  ];
  const subjects = report.subjects.map(({ kind, name, frozen, unfrozen }): [string, Inline] => [
    kind[0]!.toUpperCase() + kind.slice(1),
    [
      code(name),
      unfrozen ? [', unfrozen in ', cited(unfrozen)] : frozen ? [', frozen since ', cited(frozen)] : '',
    ],
  ]);
  const times: [string, Inline][] = [
    [
      'Times run from',
      [
        `${start.text} (${at(start.time)}`,
        start.leaf === undefined ? '' : [', ', cited({ ...start, leaf: start.leaf })],
        ')',
      ],
    ],
    ['Time to freeze', measured(report.timeToFreeze)],
    [
      'Time to rotate',
      [
        measured(report.timeToRotate),
        open.some((step) => step.startsWith('Rotate '))
          ? '; it omits the keys that are still to be rotated'
          : '',
      ],
    ],
  ];
  return {
    title: `Incident report ${report.reference}`,
    subtitle: `Generated from the audit log on ${at(report.generatedAt)}`,
    gaps: report.gaps,
    sections: [
      { blocks: [{ type: 'stats', stats }] },
      { title: 'Summary', blocks: [{ type: 'fields', fields: [...subjects, ...times] }] },
      {
        title: 'Still open',
        blocks: [open.length > 0 ? { type: 'list', items: open } : { type: 'text', text: none }],
      },
      { title: 'Impact', blocks: impactBlocks(report) },
      { title: 'Timeline and actions taken', blocks: timeline(report, none) },
      ...optional(
        'Rotations',
        report.rotations.length > 0,
        ...tableOf(
          ['Key', 'State', 'Started', 'New version active after'],
          report.rotations,
          ({ key, state, started, activated }) => [
            code(key),
            state,
            [`${at(started.time)} `, cited(started)],
            activated
              ? [`${formatElapsed(Date.parse(activated.time) - Date.parse(started.time))} `, cited(activated)]
              : '',
          ],
          none,
        ),
      ),
      ...optional(
        'Commands that do not count as actions',
        attempts.length > 0,
        ...tableOf(
          ['Time', 'Command', 'Result', 'By', 'Entry'],
          attempts,
          (one) => [
            at(one.time),
            describeChange(one),
            `${OUTCOMES[one.outcome as keyof typeof OUTCOMES]}${one.error ? `: ${one.error}` : ''}`,
            actor(one),
            cited(one),
          ],
          none,
        ),
      ),
      ...optional(
        'Requests that name the incident',
        claims.length > 0,
        {
          type: 'text',
          text: "A request's context is the workload's own, unverified claim. These requests affect no figure in this report.",
        },
        ...tableOf(
          ['Workload', 'Claimed context', 'Requests', 'Latest'],
          claims,
          (one) => [code(one.workload), one.text, formatCount(one.count), cited(one)],
          none,
        ),
      ),
      { blocks: [{ type: 'text', text: CITATION_NOTE }] },
    ],
  };
}

function timeline({ findings, actions }: IncidentReport, none: string): Block[] {
  const events = [
    ...findings.map((one) => {
      const evidence = one.leaves.slice(0, 3).map((leaf) => [' ', cited({ ...one, leaf })]);
      const what = [{ text: `Finding ${one.id}`, tone: 'bad' as const }, `: ${one.text}`, evidence];
      return { ...one, cells: [what, 'the broker', ''] };
    }),
    ...actions.map((one) => ({ ...one, cells: [describeChange(one), actor(one), one.reason] })),
  ].sort((one, other) => byTime(one, other) || one.leaf - other.leaf);
  return tableOf(
    ['Time', 'Event', 'By', 'Reason', 'Entry'],
    events,
    (one) => [at(one.time), ...one.cells, cited(one)],
    none,
    500,
  );
}

function impactBlocks({ impact, impactBasis }: IncidentReport): Block[] {
  if (impact.length === 0)
    return [
      {
        type: 'notice',
        tone: 'warning',
        text: 'Not assessed: no freeze, compromised key or acknowledged finding with this reference names a subject.',
      },
    ];
  const notes = new Set(impact.flatMap((one) => one.notes));
  return [
    {
      type: 'text',
      text: `The assessment starts ${impactBasis}. It includes legitimate uses by the same subjects.`,
    },
    ...impact.flatMap(assessmentBlocks),
    ...(notes.size > 0 ? [{ type: 'list' as const, items: [...notes].map((note) => `Note: ${note}.`) }] : []),
  ];
}

function assessmentBlocks(report: ImpactReport): Block[] {
  const { origin, since = '', until, activity, keys, peers } = report;
  const results = [
    ['Signed', report.signed.count],
    ['Decrypted', report.decrypted.count],
    ['MACs computed', report.maced.count],
    ['Data keys exposed', report.dataKeys.count],
    ['Decryptions that may have exposed a data key', report.dataKeys.untraced],
    ['JWTs that may still be valid', report.jwts.count + report.jwts.unexamined],
    [
      'Certificates that may still be valid',
      [report.certificates, report.sshCertificates].reduce((sum, one) => sum + one.count + one.unexamined, 0),
    ],
    ['Outcome unknown', report.unknown.count],
  ] as const;
  const more = peers.count > peers.listed.length ? ` and ${peers.count - peers.listed.length} more` : '';
  const fields: [string, Inline][] = [
    ['Assessed', report.suspects.map(({ kind, name }, i) => [i > 0 ? ', ' : '', `${kind} `, code(name)])],
    ['Period', `${at(since)} to ${until ? at(until) : 'now'}${origin ? `, in the log ${origin}` : ''}`],
    ...results
      .filter(([, count]) => count > 0)
      .map(([name, count]): [string, Inline] => [name, formatCount(count)]),
  ];
  if (peers.count > 0)
    fields.push(['Source addresses', peers.listed.map(({ peer }) => peer).join(', ') + more]);
  const entry = (leaf: number) => cited({ ...(origin && { origin }), leaf });
  return [
    { type: 'fields', fields },
    ...tableOf(
      ['Operation', 'Key', 'Outcome', 'Entries', 'First and last'],
      activity,
      (one) => [
        one.kind === 'refusals' ? `${one.operation} (merged repeats)` : one.operation,
        code(one.key),
        `${one.outcome === 'released' ? 'succeeded' : one.outcome}${one.reason && `: ${one.reason}`}`,
        formatCount(one.count),
        [entry(one.firstLeaf), one.count > 1 ? [' to ', entry(one.lastLeaf)] : ''],
      ],
      'No request was found in this period.',
      20,
    ),
    ...tableOf(
      ['Key version', 'Harm', 'State now'],
      keys,
      ({ key, version, harm, standing, state }) => [
        code(`${key}@${version}`),
        HARMS[harm],
        [standing.replace('-', ' '), state ? [' ', state.origin ? cited(state) : entry(state.leaf)] : ''],
      ],
      'No affected key version was found.',
    ),
  ];
}
