/** Words the conclusion of a key's review. The command line and the console show the same sentences. */

import type { Approval, RoleHolder } from '../../../../policy/review/access-model.ts';
import type { KeyAccess } from '../../../../policy/review/key-access.ts';
import type { KeyUser } from '../../../../policy/review/key-users.ts';
import { code, joined } from '../../document/builders.ts';
import type { Inline, Link } from '../../document/document.ts';
import { formatCount, formatTime } from '../../document/format.ts';
import { personLink, workloadLink } from '../../document/links.ts';
import { approvedText } from '../access-history/access-changes.ts';
import { type UsedUpLimits, usedUpText } from '../used-up-limits.ts';
import type { KeyChange, LastChange } from './key-last-change.ts';

export interface ReviewedKey extends KeyAccess {
  /** Set for a review of a past time, which has neither of the following. */
  readonly at?: string;
  readonly usedUp?: UsedUpLimits;
  readonly lastChange?: LastChange;
}

const MAX_NAMES = 6;

/** A part is empty if there is nothing to say. */
export function keyVerdict(review: ReviewedKey) {
  const freezes =
    review.otherFreezes.length > 0 ? ' The freezes listed below may stop further requests.' : '';
  return {
    use: [useSentence(review).replace(/^the/, 'The'), freezes],
    limits: review.usedUp ? limitSentences(review.usedUp) : '',
    approve: approveSentences(review),
    destroy: destroySentences(review),
    lastChange: review.lastChange ? changeSentences(review.lastChange) : '',
  } satisfies Record<string, Inline>;
}

export function limitSentences({ limits, unknown }: UsedUpLimits): Inline {
  const [first, ...rest] = limits;
  if (first === undefined) {
    return unknown === ''
      ? 'No limit is used up.'
      : `It is not known whether a limit is used up: ${unknown}.`;
  }
  const more =
    rest.length === 0 ? '' : ` So ${rest.length === 1 ? 'is' : 'are'} ${formatCount(rest.length)} more.`;
  return ['The limit ', usedUpText(first), '.', more, unknown && ` Others may be too: ${unknown}.`];
}

/** Names the first few, as in `a, b and 3 more`. */
export function someNames(names: readonly Inline[], most: number = MAX_NAMES): Inline {
  const rest = names.length - most;
  return [joined(names.slice(0, most)), rest > 0 ? ` and ${formatCount(rest)} more` : ''];
}

export function identityLink({ identity, isWildcard }: Pick<KeyUser, 'identity' | 'isWildcard'>): Link {
  return isWildcard ? code(identity) : workloadLink(identity);
}

function tenseOf({ at }: ReviewedKey) {
  if (at === undefined) return { can: 'can', is: 'is', has: 'has', now: 'now' };
  return { can: 'could', is: 'was', has: 'had', now: 'then' };
}

function useSentence(review: ReviewedKey): string {
  const { key, isFrozen, hasUsableVersion, workloads } = review;
  const { can, is, has, now } = tenseOf(review);
  if (isFrozen) return `The key ${key} ${is} frozen, so nobody ${can} use it ${now}.`;
  if (!hasUsableVersion) {
    return `The broker ${has} no usable version of a key named ${key}. Check the name, and the state of its versions.`;
  }
  const able = workloads.filter(({ stoppedBy }) => stoppedBy.length === 0);
  const names = new Set(able.map(({ identity }) => identity));
  const blocked = workloads.filter(({ identity }) => !names.has(identity));
  const rest = blocked.length === 0 ? '' : ` Blocked ${review.at ? now : 'at present'}: ${countOf(blocked)}.`;
  if (able.length === 0) return `No workload ${can} use ${key} ${now}.${rest}`;
  const head = `${countOf(able)} ${can} use ${key} ${now}${onlyFor(review, able)}`;
  const alone = able.filter(({ quorum }) => quorum === '');
  if (alone.length === 0) return `${head}, only with approval.${rest}`;
  if (alone.length === able.length) return `${head}, without approval.${rest}`;
  return `${head}; ${countOf(alone)} ${can} do so without approval (${operationsOf(alone).join(', ')}).${rest}`;
}

/** A key that nobody can sign with still verifies, and must not sound as if all were well. */
function onlyFor({ workloads, hasActiveVersion }: ReviewedKey, able: readonly KeyUser[]): string {
  const possible = operationsOf(able);
  const isWhole = hasActiveVersion && possible.length === operationsOf(workloads).length;
  return isWhole ? '' : `, but only for ${possible.join(', ')}`;
}

function operationsOf(users: readonly KeyUser[]): string[] {
  return [...new Set(users.flatMap(({ operations }) => operations))];
}

/** Returns, for example, `2 workloads and the matches of 1 wildcard`. */
function countOf(users: readonly KeyUser[]): string {
  const distinct = [...new Map(users.map((one) => [one.identity, one])).values()];
  const wildcards = distinct.filter(({ isWildcard }) => isWildcard).length;
  const named = distinct.length - wildcards;
  const parts = [];
  if (named > 0) parts.push(named === 1 ? '1 workload' : `${named} workloads`);
  if (wildcards > 0) parts.push(`the matches of ${wildcards} ${wildcards === 1 ? 'wildcard' : 'wildcards'}`);
  return parts.join(' and ');
}

function approveSentences(review: ReviewedKey): Inline {
  const approvals = review.approvals.filter(({ neededTo }) => neededTo.includes('use'));
  const voters = approversOf(
    approvals.filter(({ canBeMet }) => canBeMet),
    false,
  );
  return spaced([
    voters.length > 0 && ['Its use can be approved by ', someNames(voters), '.'],
    ...approvals.filter(({ canBeMet }) => !canBeMet).map((one) => unmetSentence(review, one)),
    blockedSentence(approversOf(approvals, true)),
  ]);
}

function approversOf(approvals: readonly Approval[], areFrozen: boolean): Link[] {
  const chosen = approvals.flatMap(({ approvers }) => approvers).filter((one) => one.isFrozen === areFrozen);
  return [...new Set(chosen.map(({ id }) => id))].map(personLink);
}

function unmetSentence(review: ReviewedKey, { rule }: Approval): Inline {
  const text = review.at ? 'could not be met' : 'cannot be met';
  return ['The quorum of ', code(rule), ' ', { text, tone: 'bad' }, '.'];
}

function blockedSentence(names: readonly Inline[]): Inline | false {
  return names.length > 0 && [{ text: 'Frozen:', tone: 'bad' }, ' ', someNames(names), '.'];
}

function destroySentences(review: ReviewedKey): Inline {
  const { destroy, changeRules, isDestroyedAutomatically } = review;
  const { can } = tenseOf(review);
  const { able = [], frozen = [] } = Object.groupBy(destroy.holders, (one) =>
    isFree(one) ? 'able' : 'frozen',
  );
  const approvals = review.approvals.filter(({ neededTo }) => neededTo.includes('destroy'));
  const unmet = approvals.filter(({ canBeMet }) => !canBeMet);
  const holders = new Set(destroy.holders.map(({ identity }) => identity));
  const editors = changeRules.holders.filter((one) => isFree(one) && !holders.has(one.identity));
  const who = someNames(able.map(identityLink));
  return spaced([
    able.length === 0 && `No role lets anybody destroy it ${tenseOf(review).now}.`,
    able.length > 0 &&
      unmet.length === 0 && [`It ${can} be destroyed by `, who, approvalClause(approvals), '.'],
    able.length > 0 && unmet.length > 0 && [who, ` ${can} only request its destruction.`],
    ...unmet.map((one) => unmetSentence(review, one)),
    blockedSentence([...frozen.map(identityLink), ...approversOf(approvals, true)]),
    editors.length > 0 && [
      someNames(editors.map(identityLink)),
      ` ${can} gain that power by changing the policy.`,
    ],
    isDestroyedAutomatically && 'The broker destroys its retired versions by itself.',
  ]);
}

function isFree({ frozen }: RoleHolder): boolean {
  return frozen.length === 0;
}

function approvalClause(approvals: readonly Approval[]): Inline {
  if (approvals.length === 0) return ', without approval';
  return [', with approval by ', someNames(approversOf(approvals, false))];
}

function changeSentences({ change, unknown }: LastChange): Inline {
  const [why] = unknown;
  if (change === null) {
    return why
      ? `It is not known who last changed its access: ${why}.`
      : 'The audit log has no change of its access.';
  }
  const [first, ...rest] = change.sentences;
  const doubt = why ? ` The history is partial, so a later change may be missing: ${why}.` : '';
  if (first === undefined) {
    return ['Its access may have last changed ', madeText(change), ': that change could not be read.', doubt];
  }
  const more = rest.length > 0 ? `; and ${formatCount(rest.length)} more below` : '';
  return ['Its access last changed ', madeText(change), `: ${first}${more}.`, doubt];
}

function madeText(change: KeyChange): Inline {
  const { time, leaf, origin, author } = change;
  return [
    `on ${formatTime(time)} (`,
    { leaf, log: origin || undefined },
    `), ${author}`,
    approvedText(change),
  ];
}

function spaced(sentences: readonly (Inline | false)[]): Inline {
  return sentences.filter((one) => one !== false).map((one, i) => [i > 0 ? ' ' : '', one]);
}
