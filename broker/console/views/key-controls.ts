/** The Key view's panels on its waiting approval requests and on what is left of its budgets. */

import { stillNeeded } from '../../../policy/rule/describe-quorum.ts';
import { ANY, parseApprovalRequest } from '../../approvals/request/approval-request.ts';
import { missingSeats } from '../../approvals/views/approval-view.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { suggest } from '../../common/advice.ts';
import { code, type Fields, fields, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Inline, Tone } from '../../evidence/document/document.ts';
import { formatCount, formatTime } from '../../evidence/document/format.ts';
import { workloadLink } from '../../evidence/document/links.ts';
import { budgetState } from '../../evidence/shared/budget-state.ts';
import type { Approval__Output } from '../../proto/gen/lastmile/v1/Approval.ts';
import type { BudgetCounter__Output } from '../../proto/gen/lastmile/v1/BudgetCounter.ts';
import * as part from './parts.ts';
import type { ReadClient } from './view.ts';

const MAX_REQUESTS = 20;
const NO_ANSWER = notice('warning', 'The broker did not answer for this key.');

export async function waitingRequests(client: ReadClient, key: string): Promise<Block[]> {
  const list = await client.approvals('List', { key, limit: MAX_REQUESTS });
  if (list.key !== key) return [NO_ANSWER];
  const blocks = list.approvals.filter(({ state }) => state !== 'expired').map(requestFields);
  if (list.truncated) {
    const text = [
      `Only the latest ${MAX_REQUESTS} are shown. For more, run `,
      suggest(lastmileLine`approvals list`),
      '.',
    ];
    return [notice('warning', text), ...blocks];
  }
  return blocks.length > 0 ? blocks : [paragraph('No request for this key is waiting.')];
}

function requestFields(approval: Approval__Output): Block {
  const { requester, onBehalfOf, operation, rule, context, notAfter } = parseApprovalRequest(approval.act);
  const voters = approval.votes.filter(({ counts }) => counts).map(({ approver }) => approver);
  return fields(
    withValues([
      ['Request', code(approval.id)],
      ['State', requestState(approval)],
      ['Approved by', voters.join(', ')],
      ['Requester', workloadLink(requester)],
      ['Acting for', onBehalfOf ? workloadLink(onBehalfOf.subject) : ''],
      ['Operation', [operation === ANY ? 'standing grant' : operation, ', under ', code(rule)]],
      ['Claimed reason', context?.reason ?? approval.why],
      ['Claimed ticket', context?.ticket ?? ''],
      ['Expires', formatTime(notAfter)],
    ]),
  );
}

function requestState(approval: Approval__Output): Inline {
  const { state, blocked, waitsUntil, approvals, approvalsNeeded, openSeats } = approval;
  if (blocked !== '') return [{ text: 'blocked', tone: 'bad' }, ` because ${blocked}`];
  if (state === 'approved') return [{ text: 'approved', tone: 'good' }, ' and ready for use'];
  if (waitsUntil !== '') {
    return [{ text: 'waiting period', tone: 'warning' }, ` until ${formatTime(waitsUntil)}`];
  }
  const missing = missingSeats({ openSeats, openBranches: approval.openBranches.map(({ seats }) => seats) });
  return [
    { text: 'open', tone: 'warning' },
    ` ${approvals} of ${approvalsNeeded} approvals${stillNeeded(missing)}`,
  ];
}

export async function budgetsLeft(client: ReadClient, key: string): Promise<Block[]> {
  const list = await client.admin('ListBudgets', { key, limit: part.MAX_ROWS });
  if (list.key !== key) return [NO_ANSWER];
  const blocks = part.table(
    list.counters,
    'No lifetime or calendar budget that you can see limits this key.',
    {
      Budget: (counter) => [code(counter.limit), ', ', chargedTo(counter)],
      Left: amountLeft,
      Resets: ({ resetsAt }) => (resetsAt === '' ? 'never' : formatTime(resetsAt)),
    },
  );
  if (list.isStale) {
    blocks.unshift(notice('warning', "Less may be left, because the cluster's database is unreachable."));
  }
  if (list.omitted > 0) {
    blocks.push(
      paragraph([
        `For ${formatCount(list.omitted)} more counters, run `,
        suggest(lastmileLine`policy limits`),
        '.',
      ]),
    );
  }
  return blocks;
}

function chargedTo({ by, subject }: BudgetCounter__Output): Inline {
  if (by === 'rule') return 'shared by all its keys and workloads';
  if (by === 'key') return 'for this key';
  return subject === '' ? `for each ${by.replaceAll('-', ' ')}` : ['for ', code(subject)];
}

function amountLeft(counter: BudgetCounter__Output): Inline {
  const { left, max, unit, isLow } = counter;
  const amount = `${formatCount(left)} of ${formatCount(max)} ${unit}`;
  if (left > 0 && !isLow) return amount;
  const tone: Tone = left === 0 ? 'bad' : 'warning';
  return [amount, ' ', { text: budgetState(counter), tone }];
}

function withValues(all: Fields): Fields {
  return all.filter(([, value]) => value !== '');
}
