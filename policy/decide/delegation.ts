/**
 * Combines a delegated request's decisions for the caller (the actor) and for the subject. Both must allow it, and both
 * rules' limits, guards and quorums apply, so delegation gives neither party more access.
 */

import { fitInEntry } from '../counting/charges-size.ts';
import type { Allowance, Decision, DryRunOutcome, Guard, KeyUseQuery, Limit } from '../decision.ts';
import type { Quorum } from '../quorum.ts';
import { counterSubject } from '../rule/counter-subject.ts';
import { sortedQuorum } from '../terms/sorted.ts';

/** The most that fit in an audit entry when two rules are combined. */
export const MAX_LIMITS = 10;
export const MAX_GUARDS = 8;

type DelegatedQuery = KeyUseQuery & { readonly actor: string };

/** Returns the same request as made by the subject, with its JWT as the only evidence. Undefined without delegation. */
export function subjectQuery(query: KeyUseQuery): DelegatedQuery | undefined {
  const { decisionInputs } = query;
  const onBehalfOf = decisionInputs?.attested?.onBehalfOf;
  if (decisionInputs === undefined || onBehalfOf === undefined) return undefined;
  const { subject, evidence } = onBehalfOf;
  return {
    ...query,
    spiffeId: subject,
    actor: query.spiffeId,
    decisionInputs: {
      ...decisionInputs,
      evidence: [evidence.kind],
      attested: { evidence: [evidence], onBehalfOf },
    },
  };
}

/** Combines the actor's decision (`own`), which must be an allow, with the subject's (`theirs`). */
export function combineDecisions(own: Decision, theirs: Decision, query: DelegatedQuery): Decision {
  const watched = own.observed ?? [];
  const counted = watched.flatMap(({ limits }) => limits);
  const observed: DryRunOutcome[] = [
    ...watched,
    ...(theirs.observed ?? []).map((one) => ({
      ...one,
      limits: additionalLimits(counted, one.limits, query),
    })),
  ];
  const decision = theirs.effect === 'deny' ? subjectDenial(theirs) : combineAllows(own, theirs, query);
  return observed.length === 0 ? decision : { ...decision, observed };
}

function subjectDenial(theirs: Decision): Decision {
  if (theirs.rule !== '') return theirs;
  const missing = theirs.missing?.map((gap) => `the subject's ${gap.replace(/^the /, '')}`);
  if (theirs.closedWindows !== undefined) return { ...theirs, missing };
  return { ...theirs, missing: missing ?? ["the subject's own rules do not allow it"] };
}

function combineAllows(own: Decision, theirs: Decision, query: DelegatedQuery): Decision {
  const { policyHash } = own;
  const pairs = allowances(own).flatMap((one) =>
    allowances(theirs).map((other) => combineAllowances(one, other, query)),
  );
  const alternatives = pairs.filter((pair) => typeof pair !== 'string').sort((a, b) => rank(a) - rank(b));
  const [first] = alternatives;
  if (first === undefined) return { effect: 'deny', rule: '', policyHash, missing: [String(pairs[0])] };
  const emergencyDenial = own.emergencyDenial ?? theirs.emergencyDenial;
  return { effect: 'allow', rule: first.rule, policyHash, emergencyDenial, alternatives };
}

/** Returns every rule whose terms the allowance has. */
export function rulesOf({
  rule,
  rules,
  joined = [],
}: Pick<Allowance, 'rule' | 'rules' | 'joined'>): string[] {
  return [...(rules === undefined ? [rule] : [rules.actor, rules.subject]), ...joined];
}

export function allowances({ rule, alternatives }: Decision): readonly Allowance[] {
  return alternatives ?? [{ rule, limits: [], guards: [], isOpenAt: () => true }];
}

export function rank({ quorum, isBreakGlass }: Allowance): number {
  if (quorum?.emergency) return 3;
  if (isBreakGlass) return 2;
  return quorum === undefined ? 0 : 1;
}

function combineAllowances(own: Allowance, theirs: Allowance, query: DelegatedQuery): Allowance | string {
  const names = `rule ${own.rule} and the subject's rule ${theirs.rule}`;
  if (
    own.quorum !== undefined &&
    theirs.quorum !== undefined &&
    quorumKey(own.quorum) !== quorumKey(theirs.quorum)
  )
    return `${names} have different quorums, and one approval cannot meet both`;
  const limits = [...own.limits, ...additionalLimits(own.limits, theirs.limits, query)];
  if (limits.length > Math.max(MAX_LIMITS, own.limits.length, theirs.limits.length))
    return `${names} have more than ${MAX_LIMITS} limits together`;
  if (!fitInEntry(limits)) return `the limits of ${names} do not fit in one audit entry`;
  const isOwn = ({ id }: Guard): boolean => own.guards.some((guard) => guard.id === id);
  const differs = ({ id, value }: Guard): boolean =>
    own.guards.some((guard) => guard.id === id && guard.value !== value);
  if (theirs.guards.some(differs)) {
    return `a guard of rule ${own.rule} has one value for the actor and another for the subject`;
  }
  const guards = [...own.guards, ...theirs.guards.filter((guard) => !isOwn(guard))];
  if (guards.length > MAX_GUARDS) return `${names} have more than ${MAX_GUARDS} guards together`;
  const { rule, quorum, isBreakGlass } = rank(theirs) > rank(own) ? theirs : own;
  if (isBreakGlass && (own.quorum ?? theirs.quorum) !== undefined) {
    return `${names} mix emergency access with an ordinary quorum`;
  }
  const joined = [...new Set([...(own.joined ?? []), ...(theirs.joined ?? [])])];
  return {
    rule,
    rules: { actor: own.rule, subject: theirs.rule },
    ...(joined.length > 0 && { joined }),
    limits,
    guards,
    quorum,
    isBreakGlass,
    isOpenAt: (now, uncertaintyMs) => own.isOpenAt(now, uncertaintyMs) && theirs.isOpenAt(now, uncertaintyMs),
  };
}

function quorumKey(quorum: Quorum): string {
  return JSON.stringify(sortedQuorum(quorum));
}

/** Returns the subject's limits, except those whose counter the actor's rule already charges. One use counts once. */
function additionalLimits(
  own: readonly Limit[],
  theirs: readonly Limit[],
  { actor, spiffeId, key }: DelegatedQuery,
): Limit[] {
  const counter = (limit: Limit): string => `${limit.id} ${counterSubject(limit, actor, key, spiffeId)}`;
  const taken = own.map(counter);
  return theirs
    .map((limit) => ({ ...limit, isOfSubject: true }))
    .filter((limit) => !taken.includes(counter(limit)));
}
