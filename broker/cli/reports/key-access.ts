/** Writes the review of one key for people: the conclusion, then who holds each power. */

import type { Approval, Identity, RoleHolder } from '../../../policy/review/access-model.ts';
import type { KeyAccess, Power } from '../../../policy/review/key-access.ts';
import type { KeyUser } from '../../../policy/review/key-users.ts';
import { listItem, paragraph } from '../shared/layout.ts';
import { type ScreenList, screenText, someOf } from '../shared/screen.ts';

interface KeyReview extends KeyAccess {
  /** `seen` lists the workloads in the audit log that a wildcard matches. */
  readonly workloads: (KeyUser & { readonly seen: readonly string[] })[];
  /** Set for a review of a past time. */
  readonly at?: string;
  /** The approved requests for the key that still have uses left. Null if they are not known for a past time. */
  readonly approved:
    | readonly {
        readonly requester: string;
        readonly id: string;
        readonly notAfter: string;
      }[]
    | null;
}

/** Leaves room for the command and the next prompt. */
const SCREEN_LINES = 38;
const LEAD = 'Conclusion: ';
const PURPOSES: Readonly<Record<string, string>> = {
  use: 'use',
  rotate: 'rotation',
  destroy: 'destruction',
  changeRules: 'a change of rules',
};

export function keyReviewText(review: KeyReview): string {
  const lists = listsOf(review, Number.POSITIVE_INFINITY)
    .filter(({ items }) => items.length > 0)
    .map(({ title, items }) => paragraph('', title) + items.map((item) => listItem(item)).join(''));
  return [paragraph(LEAD, conclusionOf(review)), ...lists].join('\n');
}

/** Returns the whole review if it fits on one screen. */
export function keyReviewScreen(review: KeyReview): string {
  const whole = keyReviewText(review);
  if (whole.trimEnd().split('\n').length <= SCREEN_LINES) return whole;
  return screenText({ conclusion: [conclusionOf(review)], lists: listsOf(review, 3), details: 'every name' });
}

/** Returns what a reader must know about an identity beside its name, such as `frozen`. */
export function marksOf(one: Identity | RoleHolder): string[] {
  const { frozen, frozenMatches, cutOff, isWildcard } = one;
  const marks = isWildcard ? ['wildcard'] : [];
  if (frozen.length > 0) marks.push(frozen.includes('workload') ? 'frozen' : 'trust domain frozen');
  if (frozen.length > 0 && 'isAdministrator' in one && one.isAdministrator) {
    marks.push('can lift freezes if all administrators are frozen');
  }
  if ('alsoApprover' in one && one.alsoApprover.length > 0) {
    marks.push(`also the approver ${one.alsoApprover.join(', ')}`);
  }
  if (frozenMatches.length > 0) marks.push(`except the frozen ${frozenMatches.join(', ')}`);
  if (cutOff.length === 0) return marks;
  return [...marks, `older credentials${isWildcard ? ` of ${cutOff.join(', ')}` : ''} are frozen`];
}

export function withMarks(name: string, marks: readonly string[]): string {
  return marks.length === 0 ? name : `${name} (${marks.join('; ')})`;
}

/** Names the group of each approver only if the quorum has several. */
export function approverNames({ approvers }: Approval): string[] {
  const hasSeveralGroups = new Set(approvers.flatMap(({ groups }) => groups)).size > 1;
  return approvers.map(({ id, groups, isFrozen, isAdministrator }) =>
    withMarks(id, [
      ...(hasSeveralGroups ? [groups.join(', ')] : []),
      ...(isFrozen ? ['frozen'] : []),
      ...(isAdministrator ? ['also an administrator'] : []),
    ]),
  );
}

function conclusionOf(review: KeyReview): string {
  const approvers = review.approvals
    .filter(({ neededTo }) => neededTo.includes('use'))
    .flatMap((approval) => approval.approvers.filter(({ isFrozen }) => !isFrozen).map(({ id }) => id));
  const sentences = [
    useSentence(review).replace(/^the/, 'The'),
    approvers.length > 0 ? `Its use can be approved by ${someOf(approvers, 6)}.` : '',
    review.otherFreezes.length > 0 ? 'The freezes listed below may stop further requests.' : '',
  ];
  return sentences.filter(Boolean).join(' ');
}

function tenseOf({ at }: KeyReview) {
  if (at === undefined) return { can: 'can', is: 'is', has: 'has', now: 'now' };
  return { can: 'could', is: 'was', has: 'had', now: 'then' };
}

function useSentence(review: KeyReview): string {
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
  const alone = able.filter(({ quorum }) => quorum === '');
  if (alone.length === 0) return `${countOf(able)} ${can} use ${key} ${now}, only with approval.${rest}`;
  if (alone.length === able.length) {
    return `${countOf(able)} ${can} use ${key} ${now}, without approval.${rest}`;
  }
  const free = [...new Set(alone.flatMap(({ operations }) => operations))].join(', ');
  return `${countOf(able)} ${can} use ${key} ${now}; ${countOf(alone)} ${can} do so without approval (${free}).${rest}`;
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

/** @param most the number of names in one item */
function listsOf(review: KeyReview, most: number): ScreenList[] {
  const { able = [], blocked = [] } = Object.groupBy(review.workloads, ({ stoppedBy }) =>
    stoppedBy.length === 0 ? 'able' : 'blocked',
  );
  return [
    {
      title: review.at ? 'Could use it then:' : 'Can use it now:',
      items: able.map((one) => userText(one, most)),
    },
    {
      title: `Permitted, but blocked ${tenseOf(review).now}:`,
      items: blocked.map((one) => userText(one, most)),
    },
    {
      title: 'Deny rules:',
      items: review.denyRules.map(
        ({ rule, operations, workloads, isConditional }) =>
          `${rule}: ${operations.join(', ')} by ${someOf(workloads, most)}${isConditional ? ', under conditions' : ''}`,
      ),
    },
    { title: 'Can approve:', items: review.approvals.map((one) => approvalText(one, most)) },
    {
      title: 'Approved already:',
      items: approvedItems(review),
    },
    ...powerLists(review),
    {
      title: 'Other freezes:',
      items: review.otherFreezes.map(({ kind, subject }) => `${kind} ${subject} is frozen`),
    },
  ];
}

function approvedItems({ approved }: KeyReview): string[] {
  if (approved === null) return ['not known for that time'];
  return approved.map(({ requester, notAfter, id }) => `${requester}, until ${notAfter} (${id})`);
}

function userText(user: KeyReview['workloads'][number], most: number): string {
  const { identity, operations, rule, quorum, conditions, stoppedBy, seen } = user;
  return [
    `${withMarks(identity, marksOf(user))}: ${operations.join(', ')} by rule ${rule}`,
    ...stoppedBy,
    ...(quorum === '' ? [] : [`needs ${quorum}`]),
    ...conditions,
    ...(seen.length === 0 ? [] : [`seen so far: ${someOf(seen, most)}`]),
  ].join('; ');
}

function approvalText(approval: KeyAccess['approvals'][number], most: number): string {
  const { rule, neededTo, quorum, canBeMet } = approval;
  const purposes = neededTo.map((purpose) => PURPOSES[purpose]).join(' and ');
  const blocked = canBeMet ? '' : '; too many are frozen to meet it';
  return `${someOf(approverNames(approval), most * 2)}: ${purposes}, by rule ${rule}; ${quorum}${blocked}`;
}

/** Powers with the same holders and approvals share a list. */
function powerLists(review: KeyReview): ScreenList[] {
  const onSchedule = (isSet: boolean) => (isSet ? ['the broker itself, as the policy schedules'] : []);
  const byFile = review.isGoverned
    ? []
    : ['whoever can write the policy file, unless the broker is in a cluster'];
  const powers = [
    { verb: 'rotate it', power: review.rotate, others: onSchedule(review.isRotatedAutomatically) },
    { verb: 'destroy it', power: review.destroy, others: onSchedule(review.isDestroyedAutomatically) },
    { verb: 'change its rules', power: review.changeRules, others: byFile },
  ].map(({ verb, power, others }) => {
    const items = [...power.holders.map(holderText), ...others];
    return { verb, approval: approvalClause(power), items: items.length > 0 ? items : ['no role allows it'] };
  });
  const alike = Map.groupBy(powers, ({ approval, items }) => JSON.stringify([approval, items]));
  return [...alike.values()].flatMap((group) =>
    group.slice(0, 1).map(({ approval, items }) => ({
      title: `Can ${group.map(({ verb }) => verb).join(' or ')}${approval}:`,
      items,
    })),
  );
}

function holderText(holder: RoleHolder): string {
  return `${withMarks(holder.identity, marksOf(holder))}, in ${holder.roles.join(', ')}`;
}

function approvalClause({ holders, approvalRules, withoutApproval }: Power): string {
  if (holders.length === 0) return '';
  if (approvalRules.length === 0) return ', without approval';
  const exceptions = withoutApproval.length === 0 ? '' : ` (none for ${withoutApproval.join(', ')})`;
  return `, with approval under ${approvalRules.join(', ')}${exceptions}`;
}
