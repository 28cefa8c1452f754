/** Formats an impact report as text, in this order: the conclusion, the remaining steps, a summary, then the details. */

import type { Text } from '../../../common/advice.ts';
import { plainText, textOf } from '../../../evidence/document/builders.ts';
import { formatCount as number } from '../../../evidence/document/format.ts';
import { conclusionOf } from '../../../evidence/impact/conclusion.ts';
import { changesIn, mustBeWithdrawn } from '../../../evidence/impact/next-steps.ts';
import {
  otherUseTables,
  STATUS_LABELS,
  second,
  type Table,
  tablesOf,
  widerTables,
} from '../../../evidence/impact/tables.ts';
import type { Compromise } from '../../../evidence/impact/theft.ts';
import { leadingPart, OTHER_STEPS, stepsApart } from '../../../evidence/impact/theft-text.ts';
import { type Assessment, supportedBy } from '../../../incident/impact/assessment.ts';
import type { Expiring, ImpactReport } from '../../../incident/impact/report.ts';
import { fittedTable, list, paragraph, wrappedFields } from '../../shared/layout.ts';

/** The height of a standard terminal, less a line for the command. */
const SCREEN_LINES = 23;

const SUMS: Readonly<Record<string, (report: ImpactReport) => number>> = {
  'KEY USES': ({ uses }) => uses,
  'DATA KEYS': ({ dataKeys }) => dataKeys.count,
  SIGNED: ({ signed }) => signed.count,
  DECRYPTED: ({ decrypted }) => decrypted.count,
  MACED: ({ maced }) => maced.count,
  ENCRYPTED: ({ encrypted }) => encrypted.count,
  UNKNOWN: ({ unknown, rejected }) => unknown.count - rejected.count,
};

/** `reports` supply only each log's size and totals. @param limit maximum rows per table */
export function reportText(assessment: Compromise, reports: readonly ImpactReport[], limit: number): string {
  const warnings = assessment.gaps.map((gap) => paragraph('INCOMPLETE: ', gap));
  const conclusion = warnings.join('') + paragraph('Conclusion: ', textOf(conclusionOf(assessment)));
  const { first: steps, other } = stepsApart(assessment);
  const shown = stepsOnScreen(conclusion, steps);
  return [
    firstScreen(conclusion, steps, shown),
    summaryText(assessment, reports),
    reports.length > 1 && assessment.theft === undefined ? totalsText(reports) : '',
    list('Further steps', steps.slice(shown)),
    ...Object.values(tablesOf(leadingPart(assessment), limit)).map(tableText),
    ...otherUseTables(assessment, limit).map(tableText),
    list(OTHER_STEPS, other),
    ...Object.values(widerTables(assessment, limit)).map(tableText),
    list('Notes', assessment.notes),
  ]
    .filter((part) => part !== '')
    .join('\n');
}

function firstScreen(conclusion: string, steps: readonly Text[], shown: number): string {
  if (steps.length === 0) return conclusion;
  const more = shown < steps.length ? `  and ${steps.length - shown} more, under "Further steps"\n` : '';
  return `${conclusion}\n${list('Remaining steps', steps.slice(0, shown))}${more}`;
}

/** The most urgent step is always shown. */
function stepsOnScreen(conclusion: string, steps: readonly Text[]): number {
  const fits = (shown: number): boolean =>
    firstScreen(conclusion, steps, shown).trimEnd().split('\n').length <= SCREEN_LINES;
  let shown = Math.min(steps.length, SCREEN_LINES);
  while (shown > 1 && !fits(shown)) shown--;
  return shown;
}

function totalsText(reports: readonly ImpactReport[]): string {
  const sums = (some: readonly ImpactReport[]): string[] =>
    Object.values(SUMS).map((of) => String(some.reduce((sum, report) => sum + of(report), 0)));
  const rows = reports.map((report) => [report.origin ?? '', ...sums([report])]);
  return fittedTable(['LOG', ...Object.keys(SUMS)], [...rows, ['all', ...sums(reports)]]);
}

function logText({ origin, logSize, endsAt }: ImpactReport): string {
  const size = `${number(logSize)} entries${endsAt === undefined ? '' : ` up to ${second(endsAt)}`}`;
  return origin === undefined
    ? `${size}, cited as #LEAF; other brokers have their own`
    : `${origin}: ${size}`;
}

export function suspectNames({ suspects, claims, split }: Assessment): string[] {
  const narrowed = [
    ...Object.entries(claims).map(([name, values]) => `, ${name} ${values.join(' or ')}`),
    split?.knownGoodUses === undefined ? '' : `, ${split.claim} not on the list`,
  ].join('');
  return suspects.map(({ kind, name }) => `${kind} ${name}${kind === 'issuer' ? narrowed : ''}`);
}

/** Returns the clauses that follow the number of data keys that were handed out. */
export function furtherDataKeys({ dataKeys, keys }: Assessment): string[] {
  const exposed = keys.reduce(
    (sum, { harm, ciphertexts }) => sum + (harm === 'exposed' ? ciphertexts : 0),
    0,
  );
  return [
    dataKeys.untraced > 0
      ? `and up to ${number(dataKeys.untraced)} more: decryptions not traced to an encryption`
      : [],
    exposed > 0
      ? `and the stolen keys can decrypt all data keys and ciphertexts that they ever produced: up to ${number(exposed)}`
      : [],
  ].flat();
}

function summaryText(compromise: Compromise, logs: readonly ImpactReport[]): string {
  const report = leadingPart(compromise);
  const { theft } = compromise;
  const { since, until, split, dataKeys, keys } = report;
  const { without } = report.encryptionContexts;
  const toRotate = keys.filter(mustBeWithdrawn);
  const standings = [...Map.groupBy(toRotate, ({ standing }) => STATUS_LABELS[standing])].map(
    ([name, { length }]) => `${length} ${name}`,
  );
  const cleared =
    split?.knownGoodUses === undefined
      ? ''
      : `; ${number(split.knownGoodUses)} others have a known-good ${split.claim}`;
  const none = supportedBy(report.search, {
    complete: 'none',
    uncertain: 'no need was found',
    incomplete: 'unknown, because the report is incomplete',
  });
  return wrappedFields([
    ['Compromised', suspectNames(compromise)],
    [
      'Figures are for',
      theft?.basis === 'selected' ? [] : (theft?.credentials ?? []).map((one) => `credential ${one}`),
    ],
    ['Window', `${since ?? "the log's beginning"} to ${until ?? "the log's end"}`],
    ['Log', logs.map(logText)],
    ['Key uses affected', `${number(report.uses)}${cleared}`],
    [
      'Data keys handed out',
      [
        `${number(dataKeys.count)} (${number(dataKeys.generated)} generated, ${number(dataKeys.unwrapped)} unwrapped)`,
        ...furtherDataKeys(report),
      ],
    ],
    ['Signed', number(report.signed.count)],
    ['  certificates', validity(report.certificates)],
    ['  SSH certificates', validity(report.sshCertificates)],
    ['  JWTs', validity(report.jwts)],
    ['Decrypted', number(report.decrypted.count)],
    ['No encryption context', without > 0 ? `${number(without)} of the plaintexts and data keys` : ''],
    ['MACed', number(report.maced.count)],
    ['Encrypted', number(report.encrypted.count)],
    ['Outcome unknown', number(report.unknown.count)],
    [
      'Changes attempted',
      [...Map.groupBy(changesIn(report), ({ operation }) => operation)]
        .map(([operation, rows]) => `${number(rows.reduce((sum, { count }) => sum + count, 0))} ${operation}`)
        .join(', '),
    ],
    ['Key versions to rotate', standings.join('; ') || none],
    ['Other key uses', theft === undefined ? '' : number(theft.other.uses)],
  ]);
}

function validity({ count, expired, revoked, unexamined }: Expiring): string {
  return Object.entries({
    'STILL VALID': count,
    expired,
    revoked,
    'not examined (raise --examine)': unexamined,
  })
    .flatMap(([what, many]) => (many === 0 ? [] : `${number(many)} ${what}`))
    .join(', ');
}

function tableText({ title, count, shared, head, rows }: Table): string {
  if (rows.length === 0) return '';
  const names = head.map((name) => name.toUpperCase());
  const cells = rows.map((row) => row.map(plainText));
  return [
    paragraph('', title, 4),
    ...shared.map(([name, value]) => paragraph('  ', `${name.toUpperCase()}: ${plainText(value)}`, 4)),
    fittedTable(names, cells),
    count > rows.length ? `  and ${number(count - rows.length)} more: raise --limit\n` : '',
  ].join('');
}
