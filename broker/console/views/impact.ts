/** The Impact view: what a compromise reaches, with the remaining steps first. */

import type { Filter } from '../../audit/query/filter.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import { REJECTED } from '../../audit/query/rejections.ts';
import { lastmileLine, withOptions } from '../../base/command-hint.ts';
import { Advice, asCommandStep, type Text } from '../../common/advice.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { code, command, fields, joined, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline, Link, Section, Stat } from '../../evidence/document/document.ts';
import { formatPeriod, formatTime } from '../../evidence/document/format.ts';
import { searchLink, viewLink, workloadLink } from '../../evidence/document/links.ts';
import { messageText } from '../../evidence/document/message.ts';
import { conclusionOf } from '../../evidence/impact/conclusion.ts';
import { containmentOf } from '../../evidence/impact/containment.ts';
import { suspectNamed } from '../../evidence/impact/suspects.ts';
import {
  lastingTables,
  otherUseTables,
  recordTables,
  type Table,
  tablesOf,
} from '../../evidence/impact/tables.ts';
import { affectedIn, assessCompromise, type Compromise } from '../../evidence/impact/theft.ts';
import { leadingPart, OTHER_STEPS, stepsApart } from '../../evidence/impact/theft-text.ts';
import { TokenNames } from '../../evidence/query/token-names.ts';
import { type Assessment, supportedBy } from '../../incident/impact/assessment.ts';
import { DECRYPTING, OUTCOME_UNKNOWN, RELEASED, USED } from '../../incident/impact/log-snapshot.ts';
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
  // A theft may have several credentials.
  const credentials = kind === 'credential' ? params.getAll(kind) : [];
  const names = [...new Set([text, ...credentials.filter(Boolean)])];
  const suspects = [suspect, ...names.slice(1).map((name) => suspectNamed('credential', name))];
  // The log always ends a moment before now, which would count as a gap.
  const until = params.get('until') ? period.until : undefined;
  const query = { suspects, claims, since: period.since, until, limit: LIMIT };
  const logs = logsOf(log);
  const { assessed, merged } = await assessCompromise(logs, query, Date.now());
  const { theft, earlierMisuseSince } = merged;
  const leading = leadingPart(merged);
  const end = Math.max(
    Date.parse(period.until),
    ...assessed.map(({ report }) => Date.parse(report.endsAt ?? period.since) + 1),
  );
  const window = { since: period.since, until: until ?? new Date(end).toISOString() };
  const within = { allOf: [theft?.filter ?? affectedIn(assessed)], ...window };
  const { first, other } = stepsApart(merged);
  const options = { ...selector, ...(names.length > 1 && { [kind]: names }), since: period.since, until };
  const line = withOptions(lastmileLine`audit impact --entries affected.jsonl`, options);
  const actions = [
    ...first.map(stepBlock),
    command('Print the full report, and save the affected entries', line),
  ];
  const from = (since: string, label: string): Link => ({
    text: label,
    href: viewLink('/impact', { [kind]: names, since }),
  });
  const when = until ? `from ${formatPeriod(period)}` : `since ${formatTime(period.since)}`;
  const conclusion = [
    conclusionOf(merged, conclusionLinks(leading, within)),
    earlierMisuseSince === undefined ? '' : [' ', from(earlierMisuseSince, 'Include the earlier misuse')],
  ];
  const stats: Block = { type: 'stats', stats: [...statsOf(leading, within), ...otherStats(merged, window)] };
  const origin = logs[0]?.origin ?? '';
  const sections: Section[] = [
    {
      blocks: [
        notice(toneOf(merged, [...first, ...other]), conclusion),
        ...stolenBlocks(merged, period.since),
      ],
    },
    { blocks: [stats] },
    { blocks: kind === 'workload' ? await linkedPeopleNotices(request, text) : [] },
    { title: 'What to do', blocks: actions },
    ...reachOf(leading, origin),
    callersOf(leading, within),
    ...otherUseTables(windowed(merged, window), LIMIT).map((one) => sectionOf(one, origin)),
    { title: OTHER_STEPS, blocks: other.map((step, i) => stepBlock(step, first.length + i)) },
    ...lastingTables(merged, LIMIT).map((one) => sectionOf(one, origin)),
    { title: 'Notes', blocks: merged.notes.map((note) => paragraph(messageText(note))) },
    chooser,
  ];
  const tokens = kind === 'token' ? await TokenNames.read(request) : undefined;
  const subject = [`If the ${kind} `, joined(names.map((name) => code(tokens?.nameOf(name) ?? name)))];
  return {
    title: 'Impact',
    subtitle: [subject, ` is compromised ${when}. `, from('1970-01-01', 'Assess the whole log')],
    gaps: merged.gaps,
    sections: sections.filter(({ blocks }) => blocks.length > 0),
  };
}

/** Gives the links of the other use an end, which a search needs. */
function windowed(merged: Compromise, window: Filter): Compromise {
  const { theft } = merged;
  if (theft === undefined) return merged;
  const other = { ...theft.other, filter: { ...theft.other.filter, ...window } };
  return { ...merged, theft: { ...theft, other } };
}

function stolenBlocks({ theft }: Compromise, since: string): Block[] {
  if (theft === undefined || theft.basis === 'selected') return [];
  const links = theft.credentials.map((credential) =>
    code(credential, viewLink('/impact', { credential, since })),
  );
  return [fields([[theft.basis === 'stolen' ? 'Stolen' : 'Suspect', joined(links)]])];
}

function otherStats({ theft }: Compromise, window: Filter): Stat[] {
  if (theft === undefined) return [];
  const { uses, filter } = theft.other;
  return [
    { label: 'Other use', value: uses, note: 'of the workload', href: searchLink({ ...filter, ...window }) },
  ];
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
  return step === undefined
    ? paragraph([number, messageText(text)])
    : command([number, step.purpose], step.command);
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

function sectionOf({ title, count, shared, head, rows }: Table, origin: string): Section {
  const columns = Object.fromEntries(
    head.map((name, i) => [name, (row: Table['rows'][number]) => citedIn(origin, row[i] ?? '')]),
  );
  const common = shared.length > 0 ? [fields(shared)] : [];
  return {
    title,
    blocks: rows.length > 0 ? [...common, ...part.table(rows, '', columns, count)] : [],
  };
}

function reachOf(report: Assessment, origin: string): Section[] {
  const tables = tablesOf(report, LIMIT);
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
  ].map((one) => sectionOf(one, origin));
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
