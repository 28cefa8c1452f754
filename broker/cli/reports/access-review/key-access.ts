/** Writes the review of one key for people: the conclusion, then who holds each power. */

import type { KeyRule } from '../../../../policy/review/key-rules.ts';
import type { KeyUser } from '../../../../policy/review/key-users.ts';
import type { Text } from '../../../common/advice.ts';
import { textOf } from '../../../evidence/document/builders.ts';
import {
  controlLists,
  lackText,
  marksOf,
  withMarks,
} from '../../../evidence/reports/access-review/key-controls.ts';
import { keyVerdict, type ReviewedKey } from '../../../evidence/reports/access-review/key-verdict.ts';
import { usedUpText } from '../../../evidence/reports/used-up-limits.ts';
import { type ScreenList, someOf } from '../../../evidence/shared/lists.ts';
import { listItem, paragraph } from '../../shared/layout.ts';
import { screenText } from '../../shared/screen.ts';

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

/** The conclusion names a single limit. */
function furtherLimits({ usedUp }: KeyReview): Text[] {
  const limits = usedUp?.limits ?? [];
  return limits.length > 1 ? limits.map((one) => textOf(usedUpText(one))) : [];
}

function exceptionTexts({ rule, alternatives }: KeyRule): string[] {
  return alternatives
    .filter(({ lacks }) => lacks.length > 0)
    .map((other) => `${other.rule} may serve requests of ${rule} ${lackText(other.lacks)}`);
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
