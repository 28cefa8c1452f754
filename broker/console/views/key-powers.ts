/** Shows the review of a key, as `audit access-review --key` gives it, on the key's page. */

import type { KeyRule } from '../../../policy/review/key-rules.ts';
import type { KeyUser } from '../../../policy/review/key-users.ts';
import { History } from '../../audit/history/history.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { suggest } from '../../common/advice.ts';
import { code, joined, notice, paragraph, plainText } from '../../evidence/document/builders.ts';
import type { Block, Inline, Link, Section } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { messageText } from '../../evidence/document/message.ts';
import { activeModel } from '../../evidence/query/active-policy.ts';
import { controlLists, lackText } from '../../evidence/reports/access-review/key-controls.ts';
import { reviewKeyNow } from '../../evidence/reports/access-review/key-review.ts';
import {
  identityLink,
  keyVerdict,
  limitSentences,
  type ReviewedKey,
  someNames,
} from '../../evidence/reports/access-review/key-verdict.ts';
import { list } from '../../evidence/reports/blocks.ts';
import { usedUpLimits, usedUpText } from '../../evidence/reports/used-up-limits.ts';
import { MAX_ROWS } from './parts.ts';
import type { ViewRequest } from './view.ts';

/** The verdict must fit a phone's first screen. The table of rules has everybody. */
const MAX_USERS = 3;
const BLOCKED: Link = { text: 'blocked', tone: 'bad' };
const STATES: Readonly<Record<Exclude<KeyRule['state'], 'idle'>, Link>> = {
  allows: { text: 'allow', tone: 'good' },
  'partly-blocked': { text: 'partly blocked', tone: 'warning' },
  blocked: BLOCKED,
  denies: { text: 'deny', tone: 'bad' },
  'may-deny': { text: 'deny', tone: 'bad' },
};

export async function reviewOfKey({ client, log }: ViewRequest, key: string): Promise<ReviewedKey> {
  const model = activeModel(await client.audit('GetAccess', {}));
  return await reviewKeyNow({ client, history: new History(logsOf(log)) }, model, key);
}

/** @param review undefined if the role may not read the policy */
export async function verdictBlocks(
  { client }: ViewRequest,
  key: string,
  review: ReviewedKey | undefined,
): Promise<Block[]> {
  if (review === undefined) {
    const text = 'It is not known who can use, approve or destroy this key, or who last changed that: ';
    const need = ['this needs an unscoped role with ', code('Audit.GetAccess'), '.'];
    return [notice('warning', [text, need]), paragraph(limitSentences(await usedUpLimits(client, key)))];
  }
  const { use, limits, approve, destroy, lastChange } = keyVerdict(review);
  const isUsedUp = Boolean(review.usedUp?.limits.length);
  const rest = [approve, destroy, lastChange].filter((text) => plainText(text) !== '');
  const users = [use, userNames(review)];
  return [
    ...(isUsedUp ? [paragraph(users), notice('bad', limits)] : [paragraph([users, ' ', limits])]),
    ...rest.map(paragraph),
  ];
}

function userNames({ workloads, isFrozen }: ReviewedKey): Inline {
  if (isFrozen) return '';
  const all = [...Map.groupBy(workloads, ({ identity }) => identity).values()];
  const { able = [], blocked = [] } = Object.groupBy(all, (own) => (own.some(isAble) ? 'able' : 'blocked'));
  const named = (label: Link, groups: readonly KeyUser[][]): Inline => {
    const links = groups.flatMap((own) => own.slice(0, 1)).map(identityLink);
    return links.length === 0 ? '' : [' ', label, ' ', someNames(links, MAX_USERS), '.'];
  };
  return [named({ text: 'can use', tone: 'good' }, able), named(BLOCKED, blocked)];
}

function isAble({ stoppedBy }: KeyUser): boolean {
  return stoppedBy.length === 0;
}

/** The verdict names a single limit. */
export function usedUpSections(review: ReviewedKey | undefined): Section[] {
  const limits = review?.usedUp?.limits ?? [];
  if (review === undefined || limits.length <= 1) return [];
  const items = limits.slice(0, MAX_ROWS).map(usedUpText);
  return [{ title: 'Limits that are used up', blocks: [...list(items), ...restOf(review, limits.length)] }];
}

/** A table that is cut keeps the rules that do not simply allow. */
export function ruleTable(review: ReviewedKey, usesOf: (rule: string) => Inline): Block[] {
  const users = Map.groupBy(review.workloads, ({ rule }) => rule);
  const rank = ({ state }: KeyRule): number => Number(review.rules.length > MAX_ROWS && state === 'allows');
  const rows = review.rules
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, MAX_ROWS)
    .map((rule) => [
      code(rule.rule),
      stateCell(rule),
      joined(rule.workloads.map((identity) => workloadCell(rule, identity, users.get(rule.rule) ?? []))),
      rule.operations.join(', '),
      termsOf(rule),
      usesOf(rule.rule),
    ]);
  const columns = ['Rule', 'Now', 'Workloads', 'Operations', 'Terms', 'Uses'];
  const empty = 'No rule names this key, so every request for it is denied.';
  return [{ type: 'table', columns, rows, empty }, ...restOf(review, review.rules.length)];
}

function restOf({ key }: ReviewedKey, total: number): Block[] {
  if (total <= MAX_ROWS) return [];
  const count = `Showing ${MAX_ROWS} of ${formatCount(total)}. For all, run `;
  return [paragraph([count, suggest(lastmileLine`audit access-review --key ${key} --details`), '.'])];
}

function stateCell({ state, quorum, conditions, reasons }: KeyRule): Inline {
  const why = reasons.join('; ');
  if (state === 'idle') return `no effect: ${why}`;
  const notes = [why];
  if (state === 'allows' && quorum !== '') notes.unshift('with approval');
  else if (['allows', 'may-deny'].includes(state) && conditions.length > 0) notes.unshift('with conditions');
  return [STATES[state], ' ', notes.filter(Boolean).join('; ')];
}

function workloadCell({ state }: KeyRule, identity: string, users: readonly KeyUser[]): Inline {
  const link = identityLink({ identity, isWildcard: identity.includes('*') });
  if (state !== 'partly-blocked') return link;
  return users.some((one) => one.identity === identity && isAble(one)) ? link : [link, ' ', BLOCKED];
}

function termsOf({ quorum, conditions, alternatives }: KeyRule): Inline {
  const terms = [
    ...(quorum === '' ? [] : [`needs ${quorum}`]),
    ...conditions.map(conditionText),
    ...alternatives.map(alternativeText),
  ];
  return terms.map((term, i) => [i > 0 ? '; ' : '', term]);
}

function conditionText(condition: string): Inline {
  return condition.startsWith('when ')
    ? ['when ', code(condition.slice('when '.length))]
    : messageText(condition);
}

function alternativeText({ rule, lacks }: KeyRule['alternatives'][number]): Inline {
  const serves = [code(rule), ' may serve requests of this rule'];
  if (lacks.length === 0) return [serves, ', and keeps its terms'];
  return [serves, ' ', { text: lackText(lacks), tone: 'warning' }];
}

export function controlBlocks(review: ReviewedKey): Block[] {
  return controlLists(review, MAX_ROWS)
    .filter(({ items }) => items.length > 0)
    .flatMap(({ title, items }) => [
      paragraph(title),
      ...list(items.slice(0, MAX_ROWS)),
      ...restOf(review, items.length),
    ]);
}
