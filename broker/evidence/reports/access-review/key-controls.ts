/** Words the controls on a key and the marks of those who can use it, for the CLI and the console. */

import type { Approval, Identity, RoleHolder } from '../../../../policy/review/access-model.ts';
import type { KeyAccess, Power } from '../../../../policy/review/key-access.ts';
import { type ScreenList, someOf } from '../../shared/lists.ts';
import type { ReviewedKey } from './key-verdict.ts';

const PURPOSES: Readonly<Record<string, string>> = {
  use: 'use',
  rotate: 'rotation',
  destroy: 'destruction',
  changeRules: 'a change of rules',
};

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

/** The conclusion has the first sentence. */
function changeItems({ lastChange }: ReviewedKey): string[] {
  const { sentences = [], reason = '' } = lastChange?.change ?? {};
  const items = sentences.length > 1 ? [...sentences] : [];
  return reason === '' ? items : [...items, `its reason: ${reason}`];
}

export function lackText(terms: readonly string[]): string {
  return `without its ${new Intl.ListFormat('en-GB').format(terms)}`;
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
