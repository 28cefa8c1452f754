/** Writes the review of one key for people: the conclusion, then who holds each power. */

import type { Approval, Identity, RoleHolder } from '../../../../policy/review/access-model.ts';
import type { KeyAccess, Power } from '../../../../policy/review/key-access.ts';
import type { KeyRule } from '../../../../policy/review/key-rules.ts';
import type { KeyUser } from '../../../../policy/review/key-users.ts';
import type { Text } from '../../../common/advice.ts';
import { textOf } from '../../document/builders.ts';
import { listItem, paragraph } from '../../shared/layout.ts';
import { type ScreenList, screenText, someOf } from '../../shared/screen.ts';
import { usedUpText } from '../used-up-limits.ts';
import { keyVerdict, type ReviewedKey } from './key-verdict.ts';

interface KeyReview extends ReviewedKey {
  /** `seen` lists the workloads in the audit log that a wildcard matches. */
  readonly workloads: (KeyUser & { readonly seen: readonly string[] })[];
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
  const head = conclusionOf(review).map((text, i) =>
    paragraph((i === 0 ? LEAD : '').padEnd(LEAD.length), text),
  );
  return [head.join(''), ...lists].join('\n');
}

/** Returns the whole review if it fits on one screen. */
export function keyReviewScreen(review: KeyReview): string {
  const whole = keyReviewText(review);
  if (whole.trimEnd().split('\n').length <= SCREEN_LINES) return whole;
  return screenText({ conclusion: conclusionOf(review), lists: listsOf(review, 3), details: 'every name' });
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

function conclusionOf(review: KeyReview): Text[] {
  const { use, limits, approve, destroy, lastChange } = keyVerdict(review);
  return [use, limits, approve, destroy, lastChange].map(textOf).filter((text) => String(text) !== '');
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
      title: `Permitted, but blocked ${review.at ? 'then' : 'now'}:`,
      items: blocked.map((one) => userText(one, most)),
    },
    { title: 'Limits that are used up:', items: furtherLimits(review) },
    { title: 'Rules that permit nothing:', items: idleRules(review) },
    { title: 'Exceptions:', items: review.rules.flatMap(exceptionTexts) },
    { title: 'Deny rules:', items: denyItems(review, most) },
    { title: 'Approved already:', items: approvedItems(review) },
    ...controlLists(review, most),
  ];
}

/** Lists who can approve for the key and manage it, its last change, and the freezes whose effect depends on the request. */
export function controlLists(review: ReviewedKey, most: number): ScreenList[] {
  return [
    { title: 'Can approve:', items: review.approvals.map((one) => approvalText(one, most)) },
    ...powerLists(review, most),
    { title: 'The last change:', items: changeItems(review) },
    {
      title: 'Other freezes:',
      items: review.otherFreezes.map(({ kind, subject }) => `${kind} ${subject} is frozen`),
    },
  ];
}

/** The conclusion names a single limit. */
function furtherLimits({ usedUp }: KeyReview): Text[] {
  const limits = usedUp?.limits ?? [];
  return limits.length > 1 ? limits.map((one) => textOf(usedUpText(one))) : [];
}

/** The conclusion has the first sentence. */
function changeItems({ lastChange }: ReviewedKey): string[] {
  const { sentences = [], reason = '' } = lastChange?.change ?? {};
  const items = sentences.length > 1 ? [...sentences] : [];
  return reason === '' ? items : [...items, `its reason: ${reason}`];
}

function exceptionTexts({ rule, alternatives }: KeyRule): string[] {
  return alternatives
    .filter(({ lacks }) => lacks.length > 0)
    .map((other) => `${other.rule} may serve requests of ${rule} ${lackText(other.lacks)}`);
}

export function lackText(terms: readonly string[]): string {
  return `without its ${new Intl.ListFormat('en-GB').format(terms)}`;
}

function denyItems({ rules, denyRules }: KeyReview, most: number): string[] {
  const current = new Set(denyRules.map(({ rule }) => rule));
  return rules
    .filter(({ rule }) => current.has(rule))
    .map(({ rule, operations, workloads, conditions, reasons }) =>
      [`${rule}: ${operations.join(', ')} by ${someOf(workloads, most)}`, ...conditions, ...reasons].join(
        '; ',
      ),
    );
}

function idleRules({ rules, workloads }: KeyReview): string[] {
  const listed = new Set(workloads.map(({ rule }) => rule));
  return rules
    .filter(({ rule, state }) => state === 'blocked' && !listed.has(rule))
    .map(({ rule, reasons }) => `${rule}: ${reasons.join('; ')}`);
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
function powerLists(review: KeyAccess, most: number): ScreenList[] {
  const onSchedule = (isSet: boolean) => (isSet ? ['the broker itself, as the policy schedules'] : []);
  const byFile = review.isGoverned
    ? []
    : ['whoever can write the policy file, unless the broker is in a cluster'];
  const powers = [
    { verb: 'rotate it', power: review.rotate, others: onSchedule(review.isRotatedAutomatically) },
    { verb: 'destroy it', power: review.destroy, others: onSchedule(review.isDestroyedAutomatically) },
    { verb: 'change its rules', power: review.changeRules, others: byFile },
  ].map(({ verb, power, others }) => {
    const items = [...holderTexts(power.holders, most), ...others];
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

/** Where room is limited, the holders of the same roles share an item. */
function holderTexts(holders: readonly RoleHolder[], most: number): string[] {
  const rolesOf = ({ roles }: RoleHolder): string => roles.join(', ');
  const nameOf = (holder: RoleHolder): string => withMarks(holder.identity, marksOf(holder));
  if (!Number.isFinite(most)) return holders.map((one) => `${nameOf(one)}, in ${rolesOf(one)}`);
  return [...Map.groupBy(holders, rolesOf)].map(
    ([roles, alike]) => `${someOf(alike.map(nameOf), most * 2)}, in ${roles}`,
  );
}

function approvalClause({ holders, approvalRules, withoutApproval }: Power): string {
  if (holders.length === 0) return '';
  if (approvalRules.length === 0) return ', without approval';
  const exceptions = withoutApproval.length === 0 ? '' : ` (none for ${withoutApproval.join(', ')})`;
  return `, with approval under ${approvalRules.join(', ')}${exceptions}`;
}
