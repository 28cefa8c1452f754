/** The Impact view: what a compromise reaches, with the remaining steps first. */

import type { Filter } from '../../../audit/query/filter.ts';
import { logsOf } from '../../../audit/query/multi-log.ts';
import { REJECTED } from '../../../audit/query/rejections.ts';
import { Advice, asCommandStep, type Text } from '../../../common/advice.ts';
import { lastmileLine, withOptions } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { type Assessment, mergeFacts, supportedBy } from '../../../incident/impact/assessment.ts';
import { assessImpact } from '../../../incident/impact/impact.ts';
import { DECRYPTING, OUTCOME_UNKNOWN, RELEASED, USED } from '../../../incident/impact/log-snapshot.ts';
import { code, command, fields, notice, paragraph } from '../../document/builders.ts';
import type { Block, Document, Inline, Section, Stat } from '../../document/document.ts';
import { formatPeriod, formatTime } from '../../document/format.ts';
import { searchLink, viewLink, workloadLink } from '../../document/links.ts';
import { conclusionOf } from '../../investigation/impact/conclusion.ts';
import { containmentOf } from '../../investigation/impact/containment.ts';
import { nextSteps } from '../../investigation/impact/next-steps.ts';
import { suspectNamed } from '../../investigation/impact/selectors.ts';
import { recordTables, type Table, tablesOf } from '../../investigation/impact/tables.ts';
import { type IMPACT_KINDS, impactChoice, impactForm } from './forms.ts';
import * as part from './parts.ts';
import { linkedPeopleNotices } from './people.ts';
import type { ViewRequest } from './view.ts';

const LIMIT = 20;

export async function impact(request: ViewRequest): Promise<Document> {
  const { log, period, params } = request;
  const { kind, text } = impactChoice(params);
  const chooser = chooserOf(params);
  const subtitle = 'Learn what a compromise reaches, and what to do';
  if (text === '') return { title: 'Impact', subtitle, gaps: [], sections: [chooser] };
  const { suspect, claims, selector } = selectionOf(kind, text);
  // The log always ends a moment before now, which would count as a gap.
  const until = params.get('until') ? period.until : undefined;
  const query = { suspects: [suspect], claims, since: period.since, until, limit: LIMIT };
  const logs = logsOf(log);
  const assessed = await assessImpact(logs, query, Date.now());
  const merged = mergeFacts(assessed, LIMIT);
  const anyOf = [...new Map(assessed.map((one) => [JSON.stringify(one.affected), one.affected])).values()];
  const affected = anyOf.length > 1 ? { anyOf } : anyOf[0]!;
  const end = Math.max(
    Date.parse(period.until),
    ...assessed.map(({ report }) => Date.parse(report.endsAt ?? period.since) + 1),
  );
  const within = { allOf: [affected], since: period.since, until: until ?? new Date(end).toISOString() };
  const steps = nextSteps(merged);
  const options = { ...selector, since: period.since, until };
  const line = withOptions(lastmileLine`audit impact --entries affected.jsonl`, options);
  const actions = [
    ...steps.map(stepBlock),
    command('Print the full report, and save the affected entries', line),
  ];
  const all = {
    text: 'Assess the whole log',
    href: viewLink('/impact', { [kind]: text, since: '1970-01-01' }),
  };
  const when = until ? `from ${formatPeriod(period)}` : `since ${formatTime(period.since)}`;
  const sections: Section[] = [
    { blocks: [notice(toneOf(merged, steps), conclusionOf(merged, conclusionLinks(merged, within)))] },
    { blocks: kind === 'workload' ? await linkedPeopleNotices(request, text) : [] },
    { title: 'What to do', blocks: actions },
    { blocks: [{ type: 'stats', stats: statsOf(merged, within) }] },
    ...reachOf(merged, logs[0]!.origin),
    callersOf(merged, within),
    { title: 'Notes', blocks: merged.notes.map(paragraph) },
    chooser,
  ];
  return {
    title: 'Impact',
    subtitle: [`If the ${kind} `, code(text), ` is compromised ${when}. `, all],
    gaps: merged.gaps,
    sections: sections.filter(({ blocks }) => blocks.length > 0),
  };
}

function toneOf(assessment: Assessment, steps: readonly Text[]): 'bad' | 'warning' | 'good' {
  const { uses, search } = assessment;
  if (uses > 0) return containmentOf(assessment).verdict === 'contained' ? 'warning' : 'bad';
  if (steps.length > 0) return 'warning';
  return supportedBy(search, { complete: 'good', uncertain: 'warning', incomplete: 'warning' });
}

function chooserOf(params: URLSearchParams): Section {
  const text =
    'Name a workload by its SPIFFE ID, a key as KEY or KEY@VERSION, a credential by its SHA-256, a peer by its IP address, and a measurement or other claim as ISSUER:NAME=VALUE. The period is the time of the compromise.';
  return { title: 'Assess a compromise', blocks: [impactForm(params), paragraph(text)] };
}

function selectionOf(kind: (typeof IMPACT_KINDS)[number], text: string) {
  if (kind !== 'measurement') return { suspect: suspectNamed(kind, text), selector: { [kind]: text } };
  const [, issuer, claim, value] = /^([^:]+):([^=]{1,255})=(.+)$/.exec(text) ?? [];
  if (value === undefined)
    throw new CliError(EXIT.usage, `a measurement has the form ISSUER:NAME=VALUE, not \`${text}\``);
  return {
    suspect: suspectNamed('issuer', issuer!),
    claims: new Map([[claim!, [value]]]),
    selector: { issuer, claim: `${claim}=${value}` },
  };
}

function stepBlock(text: Text, i: number): Block {
  const step = asCommandStep(text);
  const number = `${i + 1}. `;
  return step === undefined ? paragraph([number, text]) : command([number, step.purpose], step.command);
}

function hrefOf(within: Filter, { allOf = [], ...filter }: Filter): string {
  return searchLink({ ...filter, ...within, allOf: [...within.allOf!, ...allOf] });
}

/** Selects results by digest if the report lists them all. Otherwise a link lists every candidate. */
function conclusionLinks(report: Assessment, within: Filter): string[] {
  const logged = (hex = ''): string => Buffer.from(hex, 'hex').toString('base64url');
  const { listed, unwrapped } = report.dataKeys;
  const input = listed.filter((one) => DECRYPTING.includes(one.operation)).map((one) => logged(one.wrapped));
  const decrypted = { operation: DECRYPTING, ...(input.length === unwrapped && { input }) };
  const valid = [report.certificates, report.sshCertificates, report.jwts];
  const output = valid.flatMap((kind) => kind.listed.map((one) => logged(one.output)));
  const operation = valid.flatMap((kind) => kind.listed[0]?.operation ?? []);
  const begun = { decision: 'allow', performed: 'unknown', not: { kind: ['key-use', 'freeze'] } };
  return [
    USED,
    { ...RELEASED, anyOf: [{ operation: 'generate-data-key' }, ...(unwrapped > 0 ? [decrypted] : [])] },
    { ...RELEASED, operation, ...(valid.every(({ count }) => count <= LIMIT) && { output }) },
    { anyOf: [begun, { ...USED, kind: 'freeze' }] },
  ].map((filter) => hrefOf(within, filter));
}

function statsOf(report: Assessment, within: Filter): Stat[] {
  const signing = [...new Set(report.activity.flatMap(({ operation }) => operation.match(/^sign.*/) ?? []))];
  const released = (operation: readonly string[]): Filter => ({ ...RELEASED, operation });
  const rows: [string, number, Filter][] = [
    ['Key uses affected', report.uses, USED],
    ['Signed', report.signed.count, released(signing)],
    ['Data keys generated', report.dataKeys.generated, released(['generate-data-key'])],
    ['Decrypted', report.decrypted.count, released(DECRYPTING)],
    ['Encrypted', report.encrypted.count, released(['encrypt', 're-encrypt'])],
    ['MACed', report.maced.count, released(['mac'])],
    ['Outcome unknown', report.unknown.count, OUTCOME_UNKNOWN],
    ['Rejected ciphertexts', report.rejected.count, { ...USED, ...REJECTED }],
  ];
  return rows
    .filter(([, value], i) => i === 0 || value > 0)
    .map(([label, value, filter]) => ({ label, value, href: hrefOf(within, filter) }));
}

/** Assigns to `log` each citation that names no other log. */
function citedIn(log: string, cell: Inline): Inline {
  if (!log || typeof cell === 'string' || cell instanceof Advice || 'text' in cell) return cell;
  return 'leaf' in cell ? { leaf: cell.leaf, log: cell.log ?? log } : cell.map((one) => citedIn(log, one));
}

function reachOf(report: Assessment, origin: string): Section[] {
  const tables = tablesOf(report, LIMIT);
  const sectionOf = ({ title, count, shared, head, rows }: Table): Section => {
    const columns = Object.fromEntries(
      head.map((name, i) => [name, (row: Table['rows'][number]) => citedIn(origin, row[i]!)]),
    );
    const common = shared.length > 0 ? [fields(shared)] : [];
    return {
      title,
      blocks: rows.length > 0 ? [...common, ...part.table(rows, '', columns, count)] : [],
    };
  };
  const users = { ...tables.users, title: 'Users of the affected keys' };
  const { keys, disclosed, claimed, dataKeys, certificates, sshCertificates, jwts } = tables;
  // Logins administer and use no key, so only the table of callers shows what they did.
  const logins = report.logins.length > 0 ? [tables.logins, tables.callers] : [];
  const records = Object.values(recordTables(report.records));
  return [
    keys,
    ...logins,
    disclosed,
    ...records,
    claimed,
    dataKeys,
    certificates,
    sshCertificates,
    jwts,
    users,
  ].map(sectionOf);
}

function callersOf(report: Assessment, within: Filter): Section {
  const bars = [...Map.groupBy(report.activity, ({ workload }) => workload)].map(([workload, rows]) => ({
    label: workloadLink(workload),
    value: rows.reduce((sum, { count }) => sum + count, 0),
    href: hrefOf(within, { workload }),
  }));
  const busiest: Block = {
    type: 'bars',
    bars: bars.sort((a, b) => b.value - a.value).slice(0, LIMIT),
    empty: '',
  };
  return {
    title: 'Affected entries of the busiest callers, including denials',
    blocks: bars.length > 0 ? [busiest] : [],
  };
}
