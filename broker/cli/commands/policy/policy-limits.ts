/** Implements `lastmile policy limits`, which lists what is left of each budget. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { BudgetCounter__Output } from '../../../proto/gen/lastmile/v1/BudgetCounter.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { budgetState } from '../../shared/budget-state.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, table, write } from '../../shared/output.ts';

export function addPolicyLimits(policy: Command, context: CliContext): void {
  const command = policy
    .command('limits')
    .description(
      "List what is left of each lifetime or calendar budget. Exits with code 5 if the cluster's database is unreachable. For operators, and for a tenant's owners.",
    )
    .argument('[name]', 'a named limit, or the id of a rule with inline limits')
    .option('--limit <n>', 'maximum number of counters, 1 to 1000', positiveInteger, 100)
    .addHelpText('after', '\nExample:\n  lastmile policy limits\n')
    .action(async (name: string | undefined, flags: ConnectionFlags & { readonly limit: number }) => {
      const { counters, omitted, isStale } = await withControlClient(context, flags, (client) =>
        client.admin('ListBudgets', { name: name ?? '', limit: flags.limit }),
      );
      const limits = counters.map(({ period, resetsAt, ...rest }) =>
        period === '' ? rest : { ...rest, period, resetsAt },
      );
      await write(
        context.stdout,
        flags.json === true ? json({ limits, omitted }) : textOf(counters, omitted),
      );
      if (isStale) {
        throw new CliError(
          EXIT.incomplete,
          "the list may lack recent uses at other brokers, because the cluster's database is unreachable",
        );
      }
    });
  withConnection(command, context);
}

function textOf(counters: readonly BudgetCounter__Output[], omitted: number): string {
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
  const text = table(['LIMIT', 'SUBJECT', 'MAX', 'USED', 'LEFT', 'RESETS', 'STATE'], rows);
  return omitted === 0 ? text : `${text}and ${omitted} more: name a limit, or raise --limit\n`;
}
