/** Implements `lastmile policy limits`, which lists what is left of each budget. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { budgetState } from '../../../evidence/shared/budget-state.ts';
import type { BudgetCounter__Output } from '../../../proto/gen/lastmile/v1/BudgetCounter.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { table } from '../../shared/output.ts';

export function addPolicyLimits(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('limits', {
    description:
      "List what is left of each lifetime or calendar budget. Exits with code 5 if the cluster's database is unreachable. For auditors, operators and a tenant's owners.",
    arguments: { '[name]': 'a named limit, or the id of a rule with inline limits' },
    options: {
      '--limit <n>': { help: 'maximum number of counters, 1 to 1000', parse: positiveInteger, default: 100 },
    },
    examples: ['lastmile policy limits'],
    connection: CONTROL,
    run: (client, { args: { name = '' }, flags: { limit } }) => client.admin('ListBudgets', { name, limit }),
    text: ({ counters }) => textOf(counters),
    json: ({ counters, omitted }) => ({
      limits: counters.map(({ period, resetsAt, ...rest }) =>
        period === '' ? rest : { ...rest, period, resetsAt },
      ),
      omitted,
    }),
    omissions: ({ omitted }) => [
      { what: 'counters', count: omitted, advice: 'name a limit, or raise --limit', isBeyondLimit: true },
    ],
    verdict({ isStale }) {
      if (!isStale) return;
      throw new CliError(
        EXIT.incomplete,
        "the list may lack recent uses at other brokers, because the cluster's database is unreachable",
      );
    },
  });
}

function textOf(counters: readonly BudgetCounter__Output[]): string {
  if (counters.length === 0) return 'there are no lifetime or calendar budgets\n';
  const rows = counters.map((counter) => [
    counter.limit,
    counter.subject || (counter.by === 'rule' ? '(all)' : `(each ${counter.by})`),
    `${counter.max} ${counter.unit}/${counter.per}`,
    counter.used,
    counter.left,
    counter.resetsAt || 'never',
    budgetState(counter),
  ]);
  return table(['LIMIT', 'SUBJECT', 'MAX', 'USED', 'LEFT', 'RESETS', 'STATE'], rows);
}
