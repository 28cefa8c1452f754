/** Builds the tables of an impact report, for its text form and for the console. */

import { withDigestNote } from '../../audit/entry/digests.ts';
import { commandName } from '../../base/command-hint.ts';
import { type Assessment, type Search, supportedBy } from '../../incident/impact/assessment.ts';
import { RELEASED } from '../../incident/impact/log-snapshot.ts';
import type {
  Activity,
  AffectedKey,
  Citation,
  ContextPair,
  Expiring,
  LimitedRecord,
  LimitedRecords,
  Listed,
  Span,
  UnfrozenCredential,
  Use,
} from '../../incident/impact/report.ts';
import { code, type Fields, plainText } from '../document/builders.ts';
import type { Inline } from '../document/document.ts';
import { formatCount } from '../document/format.ts';
import { countLink, keyLink, workloadLink } from '../document/links.ts';
import type { Omission } from '../shared/omissions.ts';
import { RECORD_TITLES } from './record-harm.ts';
import type { Compromise } from './theft.ts';
import { OTHER_USE, otherKeys } from './theft-text.ts';

export interface Table {
  readonly title: string;
  /** Includes the rows beyond the limit. */
  readonly count: number;
  /** Columns that are stated once, because all rows agree. */
  readonly shared: Fields;
  readonly head: readonly string[];
  readonly rows: readonly (readonly Inline[])[];
}

type Columns<T> = Readonly<Record<string, (row: T) => Inline | undefined>>;
type Shown =
  | 'disclosed'
  | 'claimed'
  | 'dataKeys'
  | 'certificates'
  | 'sshCertificates'
  | 'jwts'
  | 'logins'
  | 'callers'
  | 'keys'
  | 'users';

export const STATUS_LABELS: Readonly<Record<AffectedKey['standing'], string>> = {
  'in-use': 'STILL IN USE',
  replaced: 'replaced, STILL ACCEPTED',
  retired: 'deactivated, STILL ACCEPTED',
  suspended: 'suspended',
  withdrawn: 'withdrawn',
};
const SHARED_COLUMNS: readonly string[] = ['Workload', 'On behalf of', 'Operation', 'Key'];

export const second = (time: string): string => time.replace(/\.\d+Z$/, 'Z');
const at = (entry: Citation | undefined): Inline | undefined =>
  entry && [`${second(entry.time)} `, { leaf: entry.leaf, log: entry.origin }];
const Workload = ({ workload }: Pick<Use, 'workload'>): Inline => workloadLink(workload);
const Key = ({ key, version }: Pick<Use, 'key' | 'version'>) => key && [keyLink(key), `@${version ?? '?'}`];

/** Quotes the value, so that it cannot pose as another pair or column. */
export const pairText = ({ name, value }: ContextPair): Inline => code(`${name}=${JSON.stringify(value)}`);

const SPAN: Columns<Span> = {
  Entries: ({ count }) => formatCount(count),
  First: ({ firstLeaf, firstAt, firstOrigin }) => at({ origin: firstOrigin, leaf: firstLeaf, time: firstAt }),
  Last: ({ lastLeaf, lastAt, lastOrigin }) => at({ origin: lastOrigin, leaf: lastLeaf, time: lastAt }),
};
const USE: Columns<Use> = {
  Entry: at,
  Workload,
  'On behalf of': (use) => use.onBehalfOf,
  Operation: ({ operation, repeats }) =>
    repeats === undefined ? operation : `${operation} (#${repeats} again)`,
  Key,
};
const EXPIRING: Columns<Expiring['listed'][number]> = {
  ...USE,
  Expires: (use) => second(use.expiresAt ?? 'unknown'),
  Serial: (use) => use.serial,
};
const RECORD: Columns<LimitedRecord> = {
  Entry: at,
  Workload,
  Key,
  Owner: ({ owner }) => owner && code(JSON.stringify(owner)),
  'Attempts used': ({ attempts }) => attempts?.toString(),
  Left: ({ attemptsLeft }) => attemptsLeft?.toString(),
  'SHA-256 of the ciphertext': ({ record }) => record && code(record),
};
const ACTIVITY: Columns<Activity> = {
  Workload,
  Operation: (row) => row.operation,
  Key: (row) => row.key,
  Outcome: ({ kind, outcome, reason }) => {
    if (kind === 'refusals') return `refused repeatedly ${reason}`;
    if (kind !== 'key-use' && reason === '' && outcome !== 'refused')
      return outcome === 'unknown' ? 'begun' : 'done';
    return `${outcome} ${reason}`.trim();
  },
  ...SPAN,
};

/** Returns the tables in the order of the report, each with at most `limit` rows. */
export function tablesOf(report: Assessment, limit: number): Record<Shown, Table> & Record<string, Table> {
  const { search, split, keys, encryptionContexts: contexts } = report;
  const unsafe = new Set(keys.filter(({ harm }) => harm !== 'data-lost').map(({ key }) => key));
  const cut = <T>(rows: readonly T[]): Listed<T> => ({ count: rows.length, listed: rows.slice(0, limit) });
  const digest = (of: string, side: 'input' | 'output'): Columns<Use> => ({
    ...USE,
    [`SHA-256 of the ${of}`]: (use) => use[side] && withDigestNote(use[side], use.prehash),
  });
  const unlisted = split?.knownGoodUses === undefined ? '' : ' that are not on the list';
  const users = keys.flatMap(({ key, version, dependents }) =>
    dependents.map((one) => ({ key, version, ...one })),
  );
  const Entries = ({ count, key, version, workload, firstAt }: (typeof users)[number]): Inline =>
    countLink(count, { ...RELEASED, key, version, workload, since: firstAt });
  return {
    disclosed: table('Disclosed data by encryption context', contexts.disclosed, {
      Context: pairText,
      Decrypted: ({ decrypted }) => formatCount(decrypted),
      'Data keys generated': ({ generated }) => (generated > 0 ? formatCount(generated) : ''),
      Last: SPAN['Last']!,
    }),
    claimed: table('Contexts claimed in denied or failed requests', contexts.claimed, {
      Context: pairText,
      ...SPAN,
    }),
    dataKeys: table('Data keys handed out: permanently exposed', report.dataKeys, {
      ...USE,
      'SHA-256 of the wrapped key': ({ wrapped }) => wrapped && code(wrapped),
      Generated: (key) => at(key.generated),
      'Still in use at': (key) => at(key.lastOpened),
    }),
    ...recordTables(report.records),
    signed: table('Signed', report.signed, digest('signed content', 'input')),
    certificates: table('Certificates that are still valid', report.certificates, EXPIRING),
    logins: table('Derived logins, whose requests count as affected', cut(report.logins), {
      Issued: at,
      Workload: (login) => (login.isCa ? `subordinate CA ${login.workload}` : Workload(login)),
      Now: ({ status }) => (status === 'valid' ? { text: 'STILL WORKS', tone: 'warning' } : status),
      Expires: ({ expiresAt }) => second(expiresAt ?? 'unknown'),
      Serial: ({ serial }) => serial,
    }),
    sshCertificates: table('SSH certificates that are still valid', report.sshCertificates, EXPIRING),
    jwts: table('JWTs that are still valid', report.jwts, EXPIRING),
    decrypted: table('Decrypted', report.decrypted, digest('ciphertext', 'input')),
    maced: table('MACed (the log has no digest of messages or tags)', report.maced, USE),
    encrypted: table('Encrypted', report.encrypted, digest('ciphertext', 'output')),
    unknown: table(
      'Outcome unknown: the token may have performed these, and they have no output digest',
      report.unknown,
      digest('input', 'input'),
    ),
    values: table(`Values of ${split?.claim}${unlisted}`, cut(split?.values ?? []), {
      Value: ({ value }) => value || '(none)',
      'Key uses': ({ uses }) => formatCount(uses),
      ...SPAN,
    }),
    callers: table('Callers, including denials and all other requests', cut(report.activity), ACTIVITY),
    credentials: table('Credentials', report.credentials, {
      Credential: (row) => row.credential,
      Workload,
      ...SPAN,
    }),
    unfrozen: table('Credentials that are not frozen, of any age', unfrozenIn(report), {
      Credential: (row) => row.digest,
      'Public key': (row) => row.key,
    }),
    peers: table('Source addresses', report.peers, { Address: (row) => row.peer, ...SPAN }),
    other: table('Other activity of these credentials, not counted above', cut(report.elsewhere), ACTIVITY),
    timeline: table('Timeline', cut(report.suspects), {
      Compromised: ({ kind, name }) => `${kind} ${name}`,
      'Key uses': ({ uses }) => formatCount(uses),
      'Last good use': (row) => at(row.lastGoodUse) ?? 'none found',
      'First affected': (row) => at(row.firstUse),
      'Last use': (row) => at(row.lastUse),
      Frozen: (row) => at(row.frozen) ?? 'no',
    }),
    keys: table('Keys', cut(keys), {
      Key,
      Now: standingOf,
      Harm: (row) => harmText(row, search, unsafe.has(row.key) ? 'this version' : 'the key'),
      State: ({ state }) => state && [`${state.name} since `, at(state)!],
      Successor: ({ successor }) => successor && [`version ${successor.version} since `, at(successor)!],
    }),
    users: table(
      `Users of these keys (${commandName('keys consumers')} also lists clients that only fetch public keys)`,
      cut(users),
      { Key, Workload, ...SPAN, Entries },
    ),
  };
}

/** Returns the other use by operation and key, and the key versions that only it puts at risk. */
export function otherUseTables(compromise: Compromise, limit: number): Table[] {
  const { theft } = compromise;
  if (theft === undefined) return [];
  const { rows, filter } = theft.other;
  const keys = otherKeys(compromise);
  return [
    table(
      OTHER_USE,
      { count: rows.length, listed: rows.slice(0, limit) },
      {
        Operation: ({ operation }) => operation,
        Key: ({ key }) => keyLink(key),
        'Key uses': ({ operation, key, count }) => countLink(count, { ...filter, operation, key }),
      },
    ),
    table(
      "Further harm to keys, if the other use was the thief's too",
      { count: keys.length, listed: keys.slice(0, limit) },
      { Key, Now: standingOf },
    ),
  ];
}

/**
 * Returns those of the whole assessment's tables that have more rows than the thief's. The table of keys is not among
 * them, because it would blame the thief for the other use.
 */
export function widerTables(compromise: Compromise, limit: number): Record<string, Table> {
  if (compromise.theft === undefined) return {};
  const leading = tablesOf(compromise.theft.impact, limit);
  const { keys: _keys, ...whole } = tablesOf(compromise, limit);
  const wider = Object.entries(whole).filter(([name, { count }]) => count > (leading[name]?.count ?? 0));
  return Object.fromEntries(
    wider.map(([name, one]) => [name, { ...one, title: `With the other use: ${one.title}` }]),
  );
}

/** Returns those of the wider tables that list what may still work. */
export function lastingTables(compromise: Compromise, limit: number): Table[] {
  const tables = widerTables(compromise, limit);
  return ['logins', 'certificates', 'sshCertificates', 'jwts'].flatMap((name) => tables[name] ?? []);
}

function standingOf({ standing }: AffectedKey): Inline {
  return { text: STATUS_LABELS[standing], tone: standing === 'withdrawn' ? 'good' : 'warning' };
}

/** Counts the rows that the assessment's own lists lack. The text says so under each table instead. */
export function omittedRows(report: Assessment, advice: string): Omission[] {
  return Object.values(tablesOf(report, Infinity)).map(({ title, count, rows }) => ({
    what: `rows of "${title}"`,
    count: count - rows.length,
    advice,
  }));
}

function unfrozenIn({ suspects }: Assessment): Listed<UnfrozenCredential> {
  const lists = suspects.flatMap(({ unfrozenCredentials }) => unfrozenCredentials ?? []);
  return {
    count: lists.reduce((sum, { count }) => sum + count, 0),
    listed: lists.flatMap(({ listed }) => listed),
  };
}

function harmText({ harm, standing, successor }: AffectedKey, search: Search, name: string): string {
  const open = 'misuse is not ruled out';
  if (harm === 'data-lost')
    return `data was disclosed; ${supportedBy(search, { complete: `${name} is safe`, uncertain: 'no misuse was found', incomplete: open })}`;
  if (harm === 'issued')
    return `it signed JWTs or certificates, which expire${search.extent === 'incomplete' ? `; other ${open}` : ''}`;
  if (standing === 'withdrawn') return harm === 'exposed' ? 'the key may be stolen' : 'it was misused';
  const risk = harm === 'exposed' ? 'the key may be stolen' : 'forgeries verify until it is withdrawn';
  return `${risk}: ${successor ? 'withdraw' : 'rotate'} it`;
}

export function recordTables(records: LimitedRecords): Record<string, Table> {
  return Object.fromEntries(
    Object.entries(RECORD_TITLES).map(([list, title]) => [
      list,
      table(title, records[list as keyof LimitedRecords], RECORD),
    ]),
  );
}

/** Omits empty columns. */
function table<T>(title: string, { count, listed }: Listed<T>, columns: Columns<NoInfer<T>>): Table {
  const filled = Object.entries(columns)
    .map(([name, cell]) => ({ name, cells: listed.map((row) => cell(row) ?? '') }))
    .filter(({ cells }) => cells.some((cell) => plainText(cell) !== ''));
  const shared = filled.filter(
    ({ name, cells }, i) =>
      i > 0 && SHARED_COLUMNS.includes(name) && new Set(cells.map(plainText)).size === 1,
  );
  const varying = filled.filter((column) => !shared.includes(column));
  const head = varying.map(({ name }) => name);
  const rows = listed.map((_, row) => varying.map(({ cells }) => cells[row]!));
  return { title, count, shared: shared.map(({ name, cells }) => [name, cells[0]!]), head, rows };
}
