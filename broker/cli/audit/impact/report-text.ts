/** Formats an impact report as text, in this order: the conclusion, a summary, the remaining steps, then the details. */

import { commandName } from '../../../common/command-hint.ts';
import type {
  Activity,
  AffectedKey,
  Citation,
  Expiring,
  ImpactReport,
  Listed,
  Span,
  Use,
} from '../../../incident/impact/report.ts';
import { conclusionOf } from './conclusion.ts';
import { fittedTable, list, paragraph, wrappedFields } from './layout.ts';
import { changesIn, nextSteps } from './next-steps.ts';

type Columns<T> = Readonly<Record<string, (row: T) => string | number | undefined>>;
type Truncate = <T>(rows: readonly T[]) => Listed<T>;

export const HARMS: Readonly<Record<AffectedKey['harm'], string>> = {
  exposed: 'the key may be stolen: rotate it',
  misused: 'forgeries verify until it is withdrawn: rotate it',
  issued: 'it signed JWTs or certificates, which expire',
  'data-lost': 'data was disclosed; the key is safe',
};
export const STATUS_LABELS: Readonly<Record<AffectedKey['standing'], string>> = {
  'in-use': 'STILL IN USE',
  replaced: 'replaced, STILL ACCEPTED',
  retired: 'deactivated, STILL ACCEPTED',
  suspended: 'suspended',
  withdrawn: 'withdrawn',
};

const number = (value: number): string => value.toLocaleString('en-US');
const second = (time: string): string => time.replace(/\.\d+Z$/, 'Z');
const at = (entry: Citation | undefined): string | undefined =>
  entry && `${second(entry.time)} ${entry.origin ?? ''}#${entry.leaf}`;

const SPAN: Columns<Span> = {
  ENTRIES: ({ count }) => number(count),
  FIRST: ({ firstLeaf, firstAt }) => at({ leaf: firstLeaf, time: firstAt }),
  LAST: ({ lastLeaf, lastAt }) => at({ leaf: lastLeaf, time: lastAt }),
};
const USE: Columns<Use> = {
  ENTRY: at,
  WORKLOAD: (use) => use.workload,
  'ON BEHALF OF': (use) => use.onBehalfOf,
  OPERATION: ({ operation, repeats }) =>
    repeats === undefined ? operation : `${operation} (#${repeats} again)`,
  KEY: ({ key, version }) => key && `${key}@${version ?? '?'}`,
};
const ACTIVITY: Columns<Activity> = {
  WORKLOAD: (row) => row.workload,
  OPERATION: (row) => row.operation,
  KEY: (row) => row.key,
  OUTCOME: ({ kind, outcome, reason }) => {
    if (kind === 'refusals') return `refused repeatedly ${reason}`;
    if (kind !== 'key-use' && reason === '' && outcome !== 'refused')
      return outcome === 'unknown' ? 'begun' : 'done';
    return `${outcome} ${reason}`.trim();
  },
  ...SPAN,
};

/** Columns that are stated once above a table if all of its rows agree. */
const SHARED_COLUMNS: readonly string[] = ['WORKLOAD', 'ON BEHALF OF', 'OPERATION', 'KEY'];

/** @param limit maximum rows per table */
export function reportText(report: ImpactReport, limit: number): string {
  return [
    leadText([report], report.gaps),
    summaryText(report),
    list('Remaining steps', nextSteps([report])),
    detailsText(report, limit),
    list('Notes', report.notes),
  ]
    .filter((part) => part !== '')
    .join('\n');
}

export function leadText(reports: readonly ImpactReport[], gaps: readonly string[]): string {
  const warnings = gaps.map((gap) => paragraph('INCOMPLETE: ', gap));
  return warnings.join('') + paragraph('Conclusion: ', conclusionOf(reports));
}

export function detailsText(report: ImpactReport, limit: number): string {
  const cut: Truncate = (rows) => ({ count: rows.length, listed: rows.slice(0, limit) });
  return [...operationSections(report), ...callerSections(report, cut), ...keySections(report, cut)]
    .filter((part) => part !== '')
    .join('\n');
}

export function summaryText(report: ImpactReport): string {
  const { suspects, since, until, split, dataKeys, keys } = report;
  const exposed = keys.reduce(
    (sum, { harm, ciphertexts }) => sum + (harm === 'exposed' ? ciphertexts : 0),
    0,
  );
  const toRotate = keys.filter(({ harm }) => harm === 'exposed' || harm === 'misused');
  const standings = [...Map.groupBy(toRotate, ({ standing }) => STATUS_LABELS[standing])].map(
    ([name, { length }]) => `${length} ${name}`,
  );
  const cleared =
    split?.knownGoodUses === undefined
      ? ''
      : `; ${number(split.knownGoodUses)} others have a known-good ${split.claim}`;
  const narrowed = [
    ...Object.entries(report.claims).map(([name, values]) => `, ${name} ${values.join(' or ')}`),
    cleared && `, ${split?.claim} not on the list`,
  ].join('');
  return wrappedFields([
    ['Compromised', suspects.map(({ kind, name }) => `${kind} ${name}${kind === 'issuer' ? narrowed : ''}`)],
    ['Window', `${since ?? "the log's beginning"} to ${until ?? "the log's end"}`],
    [
      'Log',
      `${number(report.logSize)} entries${report.endsAt === undefined ? '' : ` up to ${second(report.endsAt)}`}, cited as #LEAF; other brokers have their own`,
    ],
    ['Key uses affected', `${number(report.uses)}${cleared}`],
    [
      'Data keys handed out',
      [
        `${number(dataKeys.count)} (${number(dataKeys.generated)} generated, ${number(dataKeys.unwrapped)} unwrapped)`,
        dataKeys.untraced > 0
          ? `and up to ${number(dataKeys.untraced)} more: decryptions not traced to an encryption (a higher --limit traces more)`
          : [],
        exposed > 0
          ? `and the stolen keys can decrypt all data keys and ciphertexts that they ever produced: up to ${number(exposed)}`
          : [],
      ].flat(),
    ],
    ['Signed', number(report.signed.count)],
    ['  certificates', validity(report.certificates)],
    ['  SSH certificates', validity(report.sshCertificates)],
    ['  JWTs', validity(report.jwts)],
    ['Decrypted', number(report.decrypted.count)],
    ['MACed', number(report.maced.count)],
    ['Encrypted', number(report.encrypted.count)],
    ['Outcome unknown', number(report.unknown.count)],
    [
      'Changes attempted',
      [...Map.groupBy(changesIn(report), ({ operation }) => operation)]
        .map(([operation, rows]) => `${number(rows.reduce((sum, { count }) => sum + count, 0))} ${operation}`)
        .join(', '),
    ],
    ['Key versions to rotate', standings.join('; ') || 'none'],
  ]);
}

function validity({ count, expired, revoked, unexamined }: Expiring): string {
  return Object.entries({
    'STILL VALID': count,
    expired,
    revoked,
    'not examined (raise --limit)': unexamined,
  })
    .flatMap(([what, many]) => (many === 0 ? [] : `${number(many)} ${what}`))
    .join(', ');
}

function operationSections(report: ImpactReport): string[] {
  const expiring: Columns<Expiring['listed'][number]> = {
    ...USE,
    EXPIRES: (use) => second(use.expiresAt ?? 'unknown'),
    SERIAL: (use) => use.serial,
  };
  return [
    section('Data keys handed out: permanently exposed', report.dataKeys, {
      ...USE,
      'SHA-256 OF THE WRAPPED KEY': (key) => key.wrapped,
      GENERATED: (key) => at(key.generated),
      'STILL IN USE AT': (key) => at(key.lastOpened),
    }),
    section('Signed', report.signed, { ...USE, 'SHA-256 OF THE SIGNED CONTENT': (use) => use.input }),
    section('Certificates that are still valid', report.certificates, expiring),
    section('SSH certificates that are still valid', report.sshCertificates, expiring),
    section('JWTs that are still valid', report.jwts, expiring),
    section('Decrypted', report.decrypted, { ...USE, 'SHA-256 OF THE CIPHERTEXT': (use) => use.input }),
    section('MACed (the log has no digest of messages or tags)', report.maced, USE),
    section('Encrypted', report.encrypted, { ...USE, 'SHA-256 OF THE CIPHERTEXT': (use) => use.output }),
    section(
      'Outcome unknown: the token may have performed these, and they have no output digest',
      report.unknown,
      {
        ...USE,
        'SHA-256 OF THE INPUT': (use) => use.input,
      },
    ),
  ];
}

function callerSections(
  { split, activity, credentials, peers, elsewhere, suspects }: ImpactReport,
  cut: Truncate,
): string[] {
  return [
    section(
      `Values of ${split?.claim}${split?.knownGoodUses === undefined ? '' : ' that are not on the list'}`,
      cut(split?.values ?? []),
      {
        VALUE: ({ value }) => value || '(none)',
        'KEY USES': ({ uses }) => number(uses),
        ...SPAN,
      },
    ),
    section('Callers, including denials and all other requests', cut(activity), ACTIVITY),
    section('Credentials', credentials, {
      CREDENTIAL: (row) => row.credential,
      WORKLOAD: (row) => row.workload,
      ...SPAN,
    }),
    section('Source addresses', peers, { ADDRESS: (row) => row.peer, ...SPAN }),
    section('Other activity of these credentials, not counted above', cut(elsewhere), ACTIVITY),
    section('Timeline', cut(suspects), {
      COMPROMISED: ({ kind, name }) => `${kind} ${name}`,
      'KEY USES': ({ uses }) => number(uses),
      'LAST GOOD USE': (row) => at(row.lastGoodUse) ?? 'none',
      'FIRST AFFECTED': (row) => at(row.firstUse),
      'LAST USE': (row) => at(row.lastUse),
      FROZEN: (row) => at(row.frozen) ?? 'no',
    }),
  ];
}

function keySections({ keys }: ImpactReport, cut: Truncate): string[] {
  const dependents = keys.flatMap(({ key, version, dependents }) =>
    dependents.map((one) => ({ id: `${key}@${version}`, ...one })),
  );
  return [
    section('Keys', cut(keys), {
      KEY: ({ key, version }) => `${key}@${version}`,
      NOW: ({ standing }) => STATUS_LABELS[standing],
      HARM: ({ harm }) => HARMS[harm],
      STATE: ({ state }) => state && `${state.name} since ${at(state)}`,
      SUCCESSOR: ({ successor }) => successor && `version ${successor.version} since ${at(successor)}`,
    }),
    section(
      `Users of these keys (${commandName('keys consumers')} also lists clients that only fetch public keys)`,
      cut(dependents),
      {
        KEY: (row) => row.id,
        WORKLOAD: (row) => row.workload,
        ...SPAN,
      },
    ),
  ];
}

function section<T>(title: string, { count, listed }: Listed<T>, columns: Columns<NoInfer<T>>): string {
  if (listed.length === 0) return '';
  const filled = Object.entries(columns).filter(([, cell]) => listed.some((row) => (cell(row) ?? '') !== ''));
  const cells = filled.map(([name, cell]) => [name, listed.map((row) => String(cell(row) ?? ''))] as const);
  const shared = cells.filter(
    ([name, values], i) => i > 0 && SHARED_COLUMNS.includes(name) && new Set(values).size === 1,
  );
  const varying = cells.filter((column) => !shared.includes(column));
  return [
    paragraph('', title, 4),
    ...shared.map(([name, values]) => paragraph('  ', `${name}: ${values[0]}`, 4)),
    fittedTable(
      varying.map(([name]) => name),
      listed.map((_, row) => varying.map(([, values]) => values[row]!)),
    ),
    count > listed.length ? `  and ${number(count - listed.length)} more: raise --limit\n` : '',
  ].join('');
}
