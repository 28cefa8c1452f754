/** Words a difference between two access models as a sentence about people, without keys or JSON. */

import { isMap, type PolicyDocument } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import type { Account } from '../review/people.ts';
import { unlessNone } from '../schema/quorum-schema.ts';
import { changedTerms, type FactDifference, type FactKind } from './access-facts.ts';
import { quorumText } from './quorum-lines.ts';

type Wording = (difference: FactDifference) => string;

const MAX_NAMES = 8;

const WORDINGS: Readonly<Record<FactKind, Wording>> = {
  administrator: holding('became an administrator', 'is no longer an administrator'),
  'role-member': holding('joined the role', 'left the role'),
  'tenant-owner': holding('now administers the tenant', 'no longer administers the tenant'),
  'group-member': holding("joined the approvers' group", "left the approvers' group"),
  freeze: ({ change, name, who }) =>
    `the ${name} ${who} ${change === 'added' ? 'was frozen' : 'is no longer frozen'}`,
  role: roleSentence,
  approver: approverSentence,
  governance: governanceSentence,
  lifecycle: lifecycleSentence,
  rule: ruleSentence,
  tenant: (difference) => itemSentence('the tenant', difference),
  setting: (difference) => itemSentence("the policy's entry", difference),
};

export function sentenceOf(difference: FactDifference): string {
  return WORDINGS[difference.kind](difference);
}

/** Returns the items of a term that is a list of names. */
export function namesIn(terms: PolicyDocument | undefined, term: string): string[] {
  const value = terms?.[term];
  return Array.isArray(value) ? value.map(String) : [];
}

/** Returns how many keys an approver has after a change and not before it. */
export function newKeyCount({ before, terms }: Pick<FactDifference, 'before' | 'terms'>): number {
  const keysOf = (fields: PolicyDocument | undefined) =>
    new Set([fields?.['keys'] ?? []].flat().map(canonical));
  return keysOf(terms).difference(keysOf(before)).size;
}

function holding(added: string, removed: string): Wording {
  return ({ change, name, who }) => `${who} ${change === 'added' ? added : removed} ${name}`.trimEnd();
}

function itemSentence(noun: string, difference: FactDifference, clauses?: readonly string[]): string {
  const { change, name } = difference;
  if (change !== 'changed') return `${noun} ${name} was ${change}`;
  return `${noun} ${name} changed: ${(clauses ?? otherTerms(difference, [])).join('; ')}`;
}

function otherTerms(difference: FactDifference, described: readonly string[]): string[] {
  const others = changedTerms(difference).filter((term) => !described.includes(term));
  if (others.length === 0) return [];
  return [`${others.map((term) => `\`${term}\``).join(', ')} ${others.length === 1 ? 'differs' : 'differ'}`];
}

/** Lists every method, because any of them may be the dangerous one. */
function listed(names: readonly string[]): string {
  if (names.some((name) => name.startsWith('Admin.'))) return names.join(', ');
  const rest = names.length - MAX_NAMES;
  return names.slice(0, MAX_NAMES).join(', ') + (rest > 0 ? ` and ${rest} more` : '');
}

/** Returns, for example, `it now covers a, b` and `it no longer covers c`. */
function listClauses(verb: string, before: readonly string[], after: readonly string[]): string[] {
  const added = [...new Set(after).difference(new Set(before))];
  const removed = [...new Set(before).difference(new Set(after))];
  return [
    ...(added.length > 0 ? [`now ${verb} ${listed(added)}`] : []),
    ...(removed.length > 0 ? [`no longer ${verb} ${listed(removed)}`] : []),
  ];
}

function termClauses({ before, terms }: FactDifference, verb: string, fields: readonly string[]): string[] {
  const namesOf = (written: PolicyDocument | undefined) => fields.flatMap((field) => namesIn(written, field));
  return listClauses(verb, namesOf(before), namesOf(terms)).map((clause) => `it ${clause}`);
}

function roleSentence(difference: FactDifference): string {
  const { change, name, terms } = difference;
  if (change === 'added') {
    const scope = terms?.['scope'] === undefined ? '' : ', within a scope';
    return `the role ${name} was added: it allows ${listed(namesIn(terms, 'methods'))}${scope}`;
  }
  const clauses = [...termClauses(difference, 'allows', ['methods']), ...otherTerms(difference, ['methods'])];
  return itemSentence('the role', difference, clauses);
}

function approverSentence(difference: FactDifference): string {
  const { change, name, before, terms } = difference;
  if (change === 'removed') return `${name} is no longer an approver`;
  const names = linkedNames(terms);
  if (change === 'added') return `${name} became an approver${names.length > 0 ? ` (${listed(names)})` : ''}`;
  const keys = (count: number, verb: string): string[] =>
    count === 0 ? [] : [`${verb} ${count === 1 ? 'a key' : `${count} keys`}`];
  const clauses = [
    ...keys(newKeyCount(difference), 'gained'),
    ...keys(newKeyCount({ before: terms, terms: before }), 'lost'),
    ...listClauses('has the name', linkedNames(before), names),
  ];
  if (clauses.length === 0) return itemSentence('the approver', difference);
  return `the approver ${name} ${clauses.join(', and ')}`;
}

function linkedNames(terms: PolicyDocument = {}): string[] {
  const { spiffeId = [], alsoActsAs = [] } = terms as { spiffeId?: string; alsoActsAs?: Account[] };
  return [spiffeId, namesIn(terms, 'alsoRequestsAs'), alsoActsAs.map(accountWords)].flat();
}

/** An account is free text. Quoting keeps it from continuing the sentence. */
function accountWords({ issuer, claim, value }: Account): string {
  const name = `${issuer}:${claim}=${value}`;
  return /^[\w@.:=/+-]+$/.test(name) ? name : JSON.stringify(name);
}

function quorumWords({ bind, ...rest }: PolicyDocument): string {
  const quorum = unlessNone(bind) === undefined ? rest : { ...rest, bind };
  const lists = ['bind', 'methods'].filter((term) => term in quorum);
  return quorumText({
    ...quorum,
    ...Object.fromEntries(lists.map((term) => [term, namesIn(quorum, term).join(' + ')])),
  });
}

/** @returns a predicate, such as `now needs 1 approval of security` */
function quorumClause(before: unknown, after: unknown): string {
  if (!isMap(after)) return 'no longer needs approval';
  const instead = isMap(before) ? `, instead of ${quorumWords(before)}` : '';
  return `now needs ${quorumWords(after)}${instead}`;
}

function quorumClauses(difference: FactDifference): string[] {
  if (!changedTerms(difference).includes('quorum')) return [];
  return [`it ${quorumClause(difference.before?.['quorum'], difference.terms?.['quorum'])}`];
}

function governanceSentence({ change, before, terms }: FactDifference): string {
  return `a change of the policy ${quorumClause(before, change === 'removed' ? undefined : terms)}`;
}

function lifecycleSentence(difference: FactDifference): string {
  const { change, name, terms } = difference;
  const guarded = `${listed(namesIn(terms, 'methods'))} on ${guardedKeys(terms)}`;
  if (change === 'removed') {
    return `the lifecycle rule ${name}, which required approval for ${guarded}, was removed`;
  }
  if (change === 'added') {
    return `the lifecycle rule ${name} was added: ${guarded} ${quorumClause(undefined, terms?.['quorum'])}`;
  }
  return itemSentence('the lifecycle rule', difference, [
    ...quorumClauses(difference),
    ...termClauses(difference, 'covers', ['methods']),
    ...keyClauses(difference),
    ...otherTerms(difference, ['quorum', 'methods', 'keys']),
  ]);
}

/** A lifecycle rule without `keys` covers every key. */
function keyClauses(difference: FactDifference): string[] {
  if (!changedTerms(difference).includes('keys')) return [];
  return [`it now applies to ${guardedKeys(difference.terms)}, instead of ${guardedKeys(difference.before)}`];
}

function guardedKeys(terms: PolicyDocument | undefined): string {
  return namesIn(terms, 'keys').join(', ') || 'every key';
}

function ruleNoun(terms: PolicyDocument): string {
  if (terms['effect'] === 'deny') return 'the deny rule';
  return terms['emergency'] === true ? 'the emergency rule' : 'the rule';
}

function ruleSentence(difference: FactDifference): string {
  const { change, name, terms = {} } = difference;
  const noun = ruleNoun(terms);
  const selectors = ['workloads', 'operations', 'keys'];
  if (change === 'changed') {
    return itemSentence(noun, difference, [
      ...quorumClauses(difference),
      ...termClauses(difference, 'covers', selectors),
      ...otherTerms(difference, ['quorum', ...selectors]),
    ]);
  }
  const [workloads, operations, keys] = selectors.map((term) => listed(namesIn(terms, term)));
  const { quorum } = terms;
  const approval = isMap(quorum) ? `, with ${quorumWords(quorum)}` : '';
  const isConditional = Object.keys(terms).some((term) => !['effect', 'quorum', ...selectors].includes(term));
  return `${noun} ${name} was ${change}: ${operations}${keys ? ` with ${keys}` : ''} by ${workloads}${isConditional ? ', under conditions' : ''}${approval}`;
}
