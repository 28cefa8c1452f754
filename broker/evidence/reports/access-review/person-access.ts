/** Puts the powers of one person in sentences, for the command line and the console. */

import { ADMINISTRATORS_ROLE } from '../../../../policy/load/load-roles.ts';
import type { Guarded } from '../../../../policy/review/access-model.ts';
import { canDestroy, methodNames } from '../../../../policy/review/method-names.ts';
import type {
  HeldRole,
  HeldRule,
  HeldRuleWithKeys,
  Holding,
  PersonAccess,
  Vote,
} from '../../../../policy/review/person-access.ts';
import { someOf } from '../../shared/lists.ts';
import { plural } from '../linked-powers.ts';
import { withMarks } from './key-controls.ts';

export interface PersonReview extends Omit<PersonAccess, 'rules'> {
  readonly rules: readonly HeldRuleWithKeys[];
}

type Powers = Omit<PersonAccess, 'rules'> & { readonly rules: readonly (HeldRule | HeldRuleWithKeys)[] };

const FEW = 3;
/** The model offers a login every role of the login rules, although its claims may meet only one rule. */
const BY_CLAIMS = ', but only as far as their groups or other claims at the identity provider allow';

/** Returns what the person can do, most powerful first. Each clause starts with a verb, and lacks its subject. */
export function powerClauses(powers: Powers): string[] {
  const { roles, votes, rules } = powers;
  const others = roles.filter(({ role }) => role !== ADMINISTRATORS_ROLE);
  const blocked = [...others, ...votes, ...rules].filter((one) => !isOpen(one));
  const open = [
    ...officeClauses(powers),
    ...voteClauses(votes.filter(isOpen)),
    ...byHolding(others.filter(isOpen), roleClauses),
    ...byHolding(rules.filter(isOpen), ruleClauses),
  ];
  if (blocked.length === 0) return open;
  const sources = someOf(blocked.map(sourceOf));
  if (open.length === 0) return [`has powers, but all are blocked: ${sources}`];
  return [...open, `has further powers that are blocked: ${sources}`];
}

/** Returns one sentence for each kind of power, and one about the login if none is known. */
export function personConclusion(review: PersonReview): string[] {
  const { person, names } = review;
  const clauses = powerClauses(review);
  const [first = 'has no role, no vote and no rule', ...rest] = clauses;
  const sentences = [`${person} ${first}.`, ...rest.map(sentenceOf)];
  if (review.frozen.length > 0) sentences.push(`Frozen: ${someOf(review.frozen.map(freezeText))}.`);
  if (names.ownIds.length + names.alsoRequestsAs.length === 0) {
    return [...sentences, 'No SPIFFE ID and no login is known, so roles and rules could not be searched.'];
  }
  if (names.loginIds.length > 0) return sentences;
  return [...sentences, 'No login is known: names that the policy does not link are not included.'];
}

export function sentenceOf(clause: string): string {
  return `${clause.charAt(0).toUpperCase()}${clause.slice(1)}.`;
}

/** @param most the number of keys or methods in one item */
export function personLists(review: PersonReview, most: number): { title: string; items: string[] }[] {
  const { emergency = [], ordinary = [] } = Object.groupBy(review.rules, ({ isEmergency }) =>
    isEmergency ? 'emergency' : 'ordinary',
  );
  const votes = review.votes.toSorted((a, b) => Number(b.isEnoughAlone) - Number(a.isEnoughAlone));
  return [
    { title: 'Names', items: nameItems(review) },
    { title: 'Roles', items: review.roles.map((role) => roleText(role, most)) },
    { title: 'Votes', items: votes.map((vote) => voteText(vote, most)) },
    { title: 'Emergency access', items: emergency.map((rule) => ruleText(rule, most)) },
    { title: 'Rules', items: ordinary.map((rule) => ruleText(rule, most)) },
    { title: 'Freezes', items: review.frozen.map((freeze) => `${freezeText(freeze)} is frozen`) },
    { title: 'Other freezes', items: otherFreezeItems(review) },
  ].filter(({ items }) => items.length > 0);
}

/** An old deployment has many frozen credentials, so only `--json` lists them all. */
function otherFreezeItems({ otherFreezes }: PersonReview): string[] {
  if (otherFreezes.length === 0) return [];
  const frozen = someOf(otherFreezes.map(freezeText));
  return [`the review cannot tell whether these stop this person: ${frozen}`];
}

/** Returns, for example, `sign with release/code`. */
function guardedText({ actions, keys }: Guarded, most: number = FEW): string {
  if (actions.length === 0) return 'changes of the policy';
  const preposition = actions.some((action) => action.startsWith('Admin.')) ? 'on' : 'with';
  return `${methodNames(actions, most)} ${preposition} ${keys.length === 0 ? 'every key' : someOf(keys, most)}`;
}

function isOpen({ stoppedBy }: { readonly stoppedBy: readonly string[] }): boolean {
  return stoppedBy.length === 0;
}

function sourceOf(power: HeldRole | Vote | HeldRule): string {
  return 'role' in power ? power.role : power.rule;
}

function officeClauses({ roles, isAdministrator, isApprover, votes }: Powers): string[] {
  if (!isAdministrator) return isApprover && votes.length === 0 ? ['is an approver in no quorum'] : [];
  const seats = roles.filter(({ role }) => role === ADMINISTRATORS_ROLE);
  const office = isApprover ? 'is both an administrator and an approver' : 'is an administrator';
  const ids = someOf(seats.map(({ identity }) => identity));
  const marks = seats.some(({ isOwn }) => isOwn) ? [] : [`through ${ids}, under alsoRequestsAs`];
  if (!seats.some(isOpen)) marks.push('frozen, but can lift freezes if all administrators are');
  return [withMarks(office, marks)];
}

function voteClauses(votes: readonly Vote[]): string[] {
  const clause = (verb: string, some: readonly Vote[]): string[] => {
    const texts = some.map((vote) => `${guardedText(vote)} (${vote.rule})`);
    const rest = texts.length > FEW ? `; and under ${texts.length - FEW} more rules` : '';
    return some.length === 0 ? [] : [`${verb}: ${texts.slice(0, FEW).join('; ')}${rest}`];
  };
  const { alone = [], together = [] } = Object.groupBy(votes, ({ isEnoughAlone }) =>
    isEnoughAlone ? 'alone' : 'together',
  );
  return [...clause('can approve with a single vote', alone), ...clause('can approve with others', together)];
}

/** Keeps what is certainly the person's apart from what depends on a login, or on a name that may be shared. */
function byHolding<Held extends Holding>(
  held: readonly Held[],
  clausesOf: (some: readonly Held[]) => string[],
): string[] {
  const groups = Map.groupBy(held, ({ isOwn, loginRules }) => {
    if (loginRules.length > 0) return BY_CLAIMS;
    return isOwn ? '' : ', through a name under alsoRequestsAs';
  });
  return [...groups].flatMap(([reservation, some]) => clausesOf(some).map((clause) => clause + reservation));
}

function roleClauses(roles: readonly HeldRole[]): string[] {
  const tenants = roles.map(({ tenant }) => tenant).filter(Boolean);
  const ordinary = roles.filter(({ tenant }) => tenant === '');
  const policy = ordinary.some(({ canChangePolicy }) => canChangePolicy) ? ' and can change the policy' : '';
  const destruction = ordinary.some(({ methods }) => canDestroy(methods)) ? ' and can destroy keys' : '';
  return [
    ...(ordinary.length > 0
      ? [`holds ${plural('the role', ordinary.map(sourceOf))}${policy}${destruction}`]
      : []),
    ...(tenants.length > 0 ? [`owns ${plural('the tenant', tenants)}`] : []),
  ];
}

function ruleClauses(rules: Powers['rules']): string[] {
  const { emergency = [], ordinary = [] } = Object.groupBy(rules, ({ isEmergency }) =>
    isEmergency ? 'emergency' : 'ordinary',
  );
  const clause = (verb: string, some: Powers['rules']): string[] => {
    if (some.length === 0) return [];
    const keys = some.flatMap((rule) => ('usableKeys' in rule ? rule.usableKeys : []));
    const source = plural('the rule', some.map(sourceOf));
    if (keys.length === 0) return [`is named by ${source}${some === emergency ? ' for emergencies' : ''}`];
    const approval = some.every(({ quorum }) => quorum !== '') ? ', with approval' : '';
    return [`${verb} ${someOf(keys)} under ${source}${approval}`];
  };
  return [...clause('has emergency access to', emergency), ...clause('can use', ordinary)];
}

function freezeText({ kind, subject }: PersonAccess['frozen'][number]): string {
  return kind === 'cut-off' ? `each older credential of ${subject.replace(/@.*/, '')}` : `${kind} ${subject}`;
}

function nameItems({ names }: PersonReview): string[] {
  const { approver, ownIds, alsoRequestsAs, accounts, loginIds } = names;
  const login = (id: string): string[] => (loginIds.includes(id) ? ['login ID'] : []);
  return [
    ...(approver === '' ? [] : [`${approver} (approver; approver/${approver} in the audit log)`]),
    ...ownIds.map((id) => withMarks(id, login(id))),
    ...alsoRequestsAs.map(({ name, sharedWith }) =>
      withMarks(name, [...login(name), 'alsoRequestsAs', ...sharing(sharedWith)]),
    ),
    ...accounts.map((account) => `${account} (alsoActsAs)`),
  ];
}

function sharing(sharedWith: readonly string[]): string[] {
  return sharedWith.length === 0 ? [] : [`shared with ${someOf(sharedWith)}`];
}

function holdingText({ identity, listedAs, isOwn, sharedWith, loginRules }: Holding): string {
  return withMarks(`as ${identity}`, [
    ...(listedAs === identity ? [] : [`matches ${listedAs}`]),
    ...(isOwn ? [] : ['alsoRequestsAs']),
    ...sharing(sharedWith),
    ...(loginRules.length === 0 ? [] : [`if the login meets ${loginRules.join(' or ')}`]),
  ]);
}

function stopTexts({ stoppedBy }: Pick<Holding, 'stoppedBy'>): string[] {
  return stoppedBy.length === 0 ? [] : [`blocked: ${stoppedBy.join(', ')}`];
}

function roleText(held: HeldRole, most: number): string {
  const { role, methods, scope, tenant } = held;
  const head = `${role}, ${holdingText(held)}`;
  if (role === ADMINISTRATORS_ROLE) {
    const power = isOpen(held)
      ? 'can call every Admin and Audit method'
      : 'frozen, but can lift freezes if all administrators are';
    return `${head}: ${power}`;
  }
  const power = tenant === '' ? `can call ${methodNames(methods, most * 2)}` : `owns the tenant ${tenant}`;
  const limits = scope.length === 0 ? [] : [`only for ${someOf(scope, most)}`];
  return `${head}: ${[...stopTexts(held), power, ...limits].join('; ')}`;
}

function voteText(vote: Vote, most: number): string {
  const parts = [
    ...stopTexts(vote),
    guardedText(vote, most),
    `needs ${vote.quorum}`,
    `votes for ${vote.groups.join(' or ')}`,
    ...(vote.isEnoughAlone && isOpen(vote) ? ['this vote alone is enough'] : []),
  ];
  return `${vote.rule}: ${parts.join('; ')}`;
}

function ruleText(held: HeldRuleWithKeys, most: number): string {
  const { rule, operations, keys, usableKeys, blockedKeys, quorum, conditions } = held;
  const isPartlyBlocked = usableKeys.length > 0 && blockedKeys.length > 0;
  const shown = usableKeys.length > 0 ? usableKeys : keys;
  const parts = [
    ...stopTexts(held),
    shown.length === 0 ? operations.join(', ') : `${operations.join(', ')} with ${someOf(shown, most)}`,
    ...(held.permitsAnything ? [] : ['no existing key allows it, or a deny rule overrides it']),
    ...(isPartlyBlocked ? [`blocked for ${someOf(blockedKeys, most)}`] : []),
    ...(quorum === '' ? [] : [`needs ${quorum}`]),
    ...conditions,
  ];
  return `${rule}, ${holdingText(held)}: ${parts.join('; ')}`;
}
