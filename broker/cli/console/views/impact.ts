/** The Impact view: what a compromise reaches, with the remaining steps first. */

import type { Filter } from '../../../audit/query/filter.ts';
import { lastmileLine, shellWord } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { assessImpact } from '../../../incident/impact/impact.ts';
import { RELEASED, USED } from '../../../incident/impact/log-snapshot.ts';
import { type ImpactReport, type Listed, SUSPECT_KINDS, type Use } from '../../../incident/impact/report.ts';
import { conclusionOf } from '../../audit/impact/conclusion.ts';
import { nextSteps } from '../../audit/impact/next-steps.ts';
import { HARMS, STATUS_LABELS } from '../../audit/impact/report-text.ts';
import { suspectNamed } from '../../audit/impact/selectors.ts';
import type { Block, Document, Inline, Section, Stat } from '../../document/document.ts';
import { formatTime } from '../../document/format.ts';
import { viewLink } from '../../document/links.ts';
import { entriesHref } from './entry-links.ts';
import * as part from './parts.ts';
import { periodParameters } from './period.ts';
import type { ViewRequest } from './view.ts';

const KINDS = [...SUSPECT_KINDS, 'measurement'] as const;
const LIMIT = 20;

export async function impact(request: ViewRequest): Promise<Document> {
  const { log, period, params } = request;
  const kind = KINDS.find((one) => params.has(one) || params.get('kind') === one) ?? 'workload';
  const text = (params.get(kind) ?? params.get('name') ?? '').trim();
  const chooser = chooserOf(params, kind, text);
  if (text === '')
    return {
      title: 'Impact',
      subtitle: 'Learn what a compromise reaches, and what to do',
      gaps: [],
      sections: [chooser],
    };
  const { suspect, claims, selector } = selectionOf(kind, text);
  // The log always ends a moment before now, which would count as a gap.
  const until = params.get('until') ? period.until : undefined;
  const question = { suspects: [suspect], claims, since: period.since, until, limit: LIMIT };
  const { report, affected } = (await assessImpact([{ origin: '', log }], question, Date.now()))[0]!;
  const end = Math.max(Date.parse(period.until), Date.parse(report.endsAt ?? period.since) + 1);
  const within = { allOf: [affected], since: period.since, until: until ?? new Date(end).toISOString() };
  const steps = nextSteps([report]);
  const window = `--since ${period.since}${until ? ` --until ${until}` : ''}`;
  const wholeLog = {
    text: 'Assess the whole log',
    href: viewLink('/impact', { [kind]: text, since: '1970-01-01' }),
  };
  const tone = report.uses > 0 ? 'bad' : steps.length + report.gaps.length > 0 ? 'warning' : 'good';
  return {
    title: 'Impact',
    subtitle: [
      `If the ${kind} `,
      part.code(text),
      ` is compromised since ${formatTime(period.since)}. `,
      wholeLog,
    ],
    gaps: report.gaps,
    sections: [
      { blocks: [{ type: 'notice', tone, text: conclusionOf([report]) }] },
      {
        title: 'What to do',
        blocks: [
          ...steps.map((step, i) => stepBlock(request, `${i + 1}. ${step}`)),
          part.commandBlock(
            request,
            'Print the full report, and save the affected entries',
            `${lastmileLine`audit impact --entries affected.jsonl`} ${selector.map(shellWord).join(' ')} ${window}`,
          ),
        ],
      },
      { blocks: [{ type: 'stats', stats: statsOf(report, within) }] },
      ...reachOf(request, report, within),
      ...(report.notes.length > 0
        ? [{ title: 'Notes', blocks: [{ type: 'list', items: report.notes } as const] }]
        : []),
      chooser,
    ],
  };
}

function chooserOf(params: URLSearchParams, kind: string, name: string): Section {
  const period = Object.entries(periodParameters(params));
  const fields = [
    { name: 'kind', label: 'Compromised item', options: KINDS, value: kind },
    { name: 'name', label: 'Its name', value: name },
    ...period.map(([name, value]) => ({ name, value, label: name, input: 'hidden' as const })),
  ];
  const text =
    'Name a workload by its SPIFFE ID, a key as KEY or KEY@VERSION, a credential by its SHA-256, and a measurement or other claim as ISSUER:NAME=VALUE. The period is the time of the compromise.';
  return {
    title: 'Assess a compromise',
    blocks: [
      { type: 'form', action: '/impact', submit: 'Assess', fields },
      { type: 'text', text },
    ],
  };
}

function selectionOf(kind: (typeof KINDS)[number], text: string) {
  if (kind !== 'measurement') return { suspect: suspectNamed(kind, text), selector: [`--${kind}`, text] };
  const [, issuer, claim, value] = /^([^:]+):([^=]{1,255})=(.+)$/.exec(text) ?? [];
  if (value === undefined)
    throw new CliError(EXIT.usage, `a measurement has the form ISSUER:NAME=VALUE, not \`${text}\``);
  return {
    suspect: suspectNamed('issuer', issuer!),
    claims: new Map([[claim!, [value]]]),
    selector: ['--issuer', issuer!, '--claim', `${claim}=${value}`],
  };
}

/** A step ends with its command, if it has one. Names before the command cannot contain a colon. */
function stepBlock(request: ViewRequest, step: string): Block {
  const [, purpose, line] = /^(.*?): `(lastmile .*)`$/s.exec(step) ?? [];
  return line === undefined ? { type: 'text', text: step } : part.commandBlock(request, purpose!, line);
}

function hrefOf(within: Filter, { allOf = [], ...filter }: Filter): string {
  return entriesHref({ ...filter, ...within, allOf: [...within.allOf!, ...allOf] });
}

function statsOf(report: ImpactReport, within: Filter): Stat[] {
  const signing = [...new Set(report.activity.map(({ operation }) => operation))].filter((name) =>
    name.startsWith('sign'),
  );
  const released = (operation: string[]): Filter => ({ ...RELEASED, operation });
  const rows: [string, number, Filter][] = [
    ['Key uses affected', report.uses, USED],
    ['Signed', report.signed.count, released(signing)],
    ['Data keys generated', report.dataKeys.generated, released(['generate-data-key'])],
    ['Decrypted', report.decrypted.count, released(['decrypt'])],
    ['Encrypted', report.encrypted.count, released(['encrypt', 're-encrypt'])],
    ['MACed', report.maced.count, released(['mac'])],
    ['Outcome unknown', report.unknown.count, { kind: 'key-use', decision: 'allow', performed: 'unknown' }],
  ];
  return rows
    .filter(([, value], i) => i === 0 || value > 0)
    .map(([label, value, filter]) => ({ label, value, href: hrefOf(within, filter) }));
}

function reachOf(request: ViewRequest, report: ImpactReport, within: Filter): Section[] {
  const uses = <T extends Use>({ listed, count }: Listed<T>, more: Record<string, (row: T) => Inline>) =>
    part.table(
      listed,
      {
        Entry: ({ leaf }) => ({ leaf }),
        Time: ({ time }) => formatTime(time),
        Key: ({ key }) => part.keyLink(request, key),
        ...more,
      },
      '',
      count,
    );
  const valid = ({ unexamined, ...rows }: ImpactReport['jwts']): Block[] => [
    ...uses(rows, {
      Expires: (row) => formatTime(row.expiresAt ?? 'unknown'),
      ...(rows.listed.some(({ serial }) => serial) && { Serial: (row) => part.code(row.serial ?? '') }),
    }),
    ...(unexamined > 0
      ? [
          {
            type: 'notice',
            tone: 'warning',
            text: 'Older ones were not examined and may be valid too. Print the full report with a higher --limit.',
          } as const,
        ]
      : []),
  ];
  const callers = Map.groupBy(report.activity, ({ workload }) => workload);
  const bars = [...callers].map(([workload, rows]) => ({
    label: part.workloadLink(request, workload),
    value: rows.reduce((sum, { count }) => sum + count, 0),
    href: hrefOf(within, { workload }),
  }));
  const keys = part.table(
    report.keys,
    {
      Key: ({ key, version }) => [part.keyLink(request, key), ` v${version}`],
      Now: ({ standing }) => ({
        text: STATUS_LABELS[standing].toLowerCase(),
        tone: standing === 'withdrawn' ? 'good' : 'warning',
      }),
      Harm: ({ harm }) => HARMS[harm],
      'Used by': ({ key, dependents }) =>
        dependents.length > 3
          ? { text: 'several workloads', href: request.link('/key', { name: key }) }
          : part.joined(dependents.map(({ workload }) => part.workloadLink(request, workload))),
    },
    '',
  );
  const sections: [string, number, Block[]][] = [
    ['Affected keys', report.keys.length, keys],
    [
      'Data keys that are permanently exposed',
      report.dataKeys.count,
      uses(report.dataKeys, { 'SHA-256 of the wrapped key': ({ wrapped = '' }) => part.code(wrapped) }),
    ],
    [
      'Certificates that are still valid',
      report.certificates.count + report.certificates.unexamined,
      valid(report.certificates),
    ],
    [
      'SSH certificates that are still valid',
      report.sshCertificates.count + report.sshCertificates.unexamined,
      valid(report.sshCertificates),
    ],
    ['JWTs that are still valid', report.jwts.count + report.jwts.unexamined, valid(report.jwts)],
    [
      'Affected entries of the busiest callers, including denials',
      bars.length,
      [{ type: 'bars', bars: bars.sort((a, b) => b.value - a.value).slice(0, LIMIT), empty: '' }],
    ],
  ];
  return sections.filter(([, count]) => count > 0).map(([title, , blocks]) => ({ title, blocks }));
}
