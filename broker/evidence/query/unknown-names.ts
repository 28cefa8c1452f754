/** Tells a name that the broker has never known from one without entries, so that a typing error gets no all-clear. */

import type { History } from '../../audit/history/history.ts';
import { type Gap, verdictOf } from '../../audit/history/verdict.ts';
import { conditionsOf, type Filter } from '../../audit/query/filter.ts';
import { firstEntries, type LogQueries, type Period } from '../../audit/query/queries.ts';
import { patternTest } from '../../audit/query/values.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { BrokerNames, type DefinedKind, isLogged, loggedNames, type NameKind } from './known-names.ts';
import { alikeNames, candidatesAmong, isShortened, vocabularyOf } from './similar-names.ts';
import { TokenNames } from './token-names.ts';

export interface AskedName {
  readonly kind: NameKind;
  /** A key or a workload may be a pattern. */
  readonly name: string;
  /** Set if the reader must choose one name, so that a pattern only yields candidates. */
  readonly needsOne?: boolean | undefined;
}

export interface UnknownName extends Pick<AskedName, 'kind' | 'name'> {
  /** Known names that have it as a part or are spelled alike, nearest first. */
  readonly nearest: readonly string[];
  /** False if a policy or a part of the log that could have the name was not read. */
  readonly isCertain: boolean;
  /** Set for a key that entries name, although it never existed. */
  readonly wasRequested?: true;
}

/** A name that the reader cannot find, although it may exist. */
export interface MissingName extends UnknownName {
  /** Every known name that it is short for, or that matches it as a pattern. */
  readonly candidates?: readonly string[];
  /** The parts of the history that were not searched. */
  readonly gaps?: readonly Gap[];
}

interface Sources {
  readonly history: Pick<History, 'ask'>;
  readonly brokers: readonly { readonly client: Pick<ControlClient, 'audit'> }[];
}

interface SearchOptions {
  /** Limits the suggestions for the kinds that have a great many names, such as credentials. */
  readonly period?: Period;
  readonly needsWholeHistory?: boolean;
  readonly onFailure?: () => void;
}

const MAX_NEAREST = 3;
const FILTERED: Readonly<Record<string, DefinedKind>> = {
  key: 'key',
  workload: 'workload',
  onBehalfOf: 'workload',
  approver: 'approver',
  rule: 'rule',
  token: 'token',
};
const NOUNS: Readonly<Record<DefinedKind, string>> = {
  key: 'a key',
  workload: 'a workload',
  approver: 'an approver',
  rule: 'a rule or role',
  token: 'a token',
};

export function isDefined(kind: NameKind): kind is DefinedKind {
  return Object.hasOwn(NOUNS, kind);
}

/** Returns those of `asked` that no audit entry, key or policy has. Returns none unless the whole history was searched. */
export function unknownNames(sources: Sources, asked: readonly AskedName[]): Promise<UnknownName[]> {
  return missingNames(sources, asked, { needsWholeHistory: true });
}

/**
 * Returns those of `asked` that nothing has which the reader can read. A scoped role or a tenant gets the same answer
 * for an unknown name as for a hidden one. A failed search changes no exit code.
 */
export async function missingNames(
  sources: Sources,
  asked: readonly AskedName[],
  options: SearchOptions = {},
): Promise<MissingName[]> {
  if (asked.length === 0) return [];
  try {
    return await search(sources, asked, options);
  } catch (error) {
    // The search reads more than the answer did, so a broker, a role or an archive may fail only here.
    if (error instanceof TypeError) throw error;
    options.onFailure?.();
    return [];
  }
}

/** Returns the names that an answer with `found` entries does not show to be known: one of several may match nothing. */
export function namesToCheck(filter: Filter, found: number): AskedName[] {
  return conditionsOf(filter).flatMap(({ dimension, values }) => {
    const kind = FILTERED[dimension];
    if (kind === undefined || (found > 0 && values.length === 1)) return [];
    // The broker and an unauthenticated caller are subjects too.
    const names = kind === 'workload' ? values.filter((name) => name.startsWith('spiffe://')) : values;
    return names.map((name) => ({ kind, name }));
  });
}

/** Returns one to three sentences, unescaped. */
export function unknownNameText(missing: MissingName): string {
  const { nearest } = missing;
  const fact = absenceText(missing);
  return nearest.length === 0 ? fact : `${fact} Did you mean ${nearest.join(' or ')}?`;
}

/** Says where the name was not found, without the suggestions. */
export function absenceText(missing: MissingName): string {
  const { kind, isCertain, gaps = [] } = missing;
  const what = describe(missing);
  if (isScoped(gaps)) {
    return `No entry that your role can read has ${what}. It may be outside your role's scope.`;
  }
  if (!isDefined(kind)) return `No audit entry${gaps.length > 0 ? ' that could be read' : ''} has ${what}.`;
  if (gaps.length > 0) {
    return `The audit log is incomplete, and no entry or policy that could be read has ${what}.`;
  }
  if (isCertain) return `The broker has never known ${what}.`;
  return `Neither the audit log nor a policy that could be read has ${what}.`;
}

function describe(asked: AskedName): string {
  const { kind, name } = asked;
  if (isDefined(kind)) {
    return `${NOUNS[kind]} ${testOf(asked) === undefined ? 'named' : 'that matches'} ${name}`;
  }
  const noun = kind === 'credentialKey' ? "credential's key" : kind;
  if (isShortened(asked)) return `a digest that starts with ${name} as its ${noun} in this period`;
  return `the ${noun} ${name}`;
}

/** Returns the member to spread into a command's JSON, which has only the names that the whole history lacks. */
export function unknownNamesJson(missing: readonly MissingName[]): { unknownNames?: readonly UnknownName[] } {
  const unknown = missing
    .filter(({ gaps }) => gaps === undefined)
    .map(({ candidates: _all, ...rest }) => rest);
  return unknown.length === 0 ? {} : { unknownNames: unknown };
}

async function search(
  { history, brokers }: Sources,
  asked: readonly AskedName[],
  { period = {}, needsWholeHistory = false }: SearchOptions,
): Promise<MissingName[]> {
  const { found: unlogged, ...answer } = await history.ask(
    (log) => unloggedOf(log, asked),
    (names) => ({ about: names.length > 0 ? 'all-entries' : 'selected-brokers' }),
  );
  const gaps = verdictOf(answer.gaps, 'absence').blocking;
  if (unlogged.length === 0 || (needsWholeHistory && gaps.length > 0)) return [];
  const { found } = await history.ask(
    async (log) => {
      const broker = new BrokerNames(isScoped(gaps) ? undefined : brokers[0]?.client, log);
      const missing: MissingName[] = [];
      for (const one of unlogged) missing.push(...(await ifUnknown(one, log, broker, period)));
      return missing;
    },
    { about: 'selected-brokers' },
  );
  return gaps.length === 0 ? found : found.map((one) => ({ ...one, isCertain: false, gaps }));
}

function isScoped(gaps: readonly Gap[]): boolean {
  return gaps.some(({ isDenied }) => isDenied);
}

async function unloggedOf(log: LogQueries, asked: readonly AskedName[]): Promise<AskedName[]> {
  const unlogged: AskedName[] = [];
  for (const one of asked) {
    if (vocabularyOf(one.kind).includes(one.name)) continue;
    if (needsChoice(one) || !(await isLogged(log, one.kind, one.name))) unlogged.push(one);
  }
  return unlogged;
}

/** True if no query can take the name as it is. */
export function needsChoice(asked: AskedName): boolean {
  return isShortened(asked) || (asked.needsOne === true && testOf(asked) !== undefined);
}

async function ifUnknown(
  asked: AskedName,
  log: LogQueries,
  broker: BrokerNames,
  period: Period,
): Promise<MissingName[]> {
  const { kind, name } = asked;
  const pattern = testOf(asked);
  const isIn = (names: readonly string[]): boolean =>
    !needsChoice(asked) && names.some(pattern ?? ((known) => known === name));
  const active = await activeNames(kind, log, broker);
  if (isIn(active)) return [];
  const earlier = await broker.earlier(kind, name);
  if (isIn(earlier.names)) return [];
  const known = [...new Set([...active, ...(await namesInLog(kind, log, period)), ...earlier.names])];
  const candidates = pattern ? known.filter(pattern) : candidatesAmong(known, asked);
  const nearest = [...new Set([...candidates, ...alikeNames(known, asked)])].slice(0, MAX_NEAREST);
  const wasRequested =
    kind === 'key' && (await firstEntries(log, { key: name }, { limit: 1 })).entries.length > 0;
  return [
    {
      kind,
      name,
      nearest,
      isCertain: earlier.isWhole,
      ...(wasRequested && { wasRequested }),
      ...(candidates.length > 0 && { candidates }),
    },
  ];
}

async function activeNames(kind: NameKind, log: LogQueries, broker: BrokerNames): Promise<string[]> {
  if (kind !== 'token') return [...vocabularyOf(kind), ...(await broker.active(kind))];
  const { names, serials } = await TokenNames.read({ log });
  return [...names, ...serials];
}

async function namesInLog(kind: NameKind, log: LogQueries, period: Period): Promise<string[]> {
  if (kind === 'version') return [];
  return await loggedNames(log, kind, isDefined(kind) ? {} : period);
}

/** Undefined unless the name is a pattern. */
function testOf({ kind, name }: AskedName): ((known: string) => boolean) | undefined {
  return kind === 'key' || kind === 'workload' ? patternTest(kind, name) : undefined;
}
