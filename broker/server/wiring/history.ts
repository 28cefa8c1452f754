/** Connects the checks for lost data to the tokens, the guess counter and the audit log. */

import type { Sequencer } from '../../audit/sequencer.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { appendHistory, MissingHistory, readHistory } from '../recovery/missing-history.ts';
import type { KeysOnTokens } from './keys-on-tokens.ts';
import type { BrokerComponents } from './parts.ts';

interface HistoryParts
  extends Pick<BrokerComponents, 'config' | 'catalog' | 'policy' | 'enforcement' | 'log'> {
  readonly audit: Sequencer;
  readonly store: StateStore;
  readonly onTokens: KeysOnTokens;
}

export async function openHistory(parts: HistoryParts): Promise<MissingHistory> {
  const { config, catalog, policy, enforcement, audit, store, onTokens, log } = parts;
  const history = new MissingHistory({
    ...onTokens,
    directory: config.state,
    // A failed log may be unreadable, and it stops all key use.
    recorded: audit.failure === undefined ? await readHistory(audit) : undefined,
    record: async (record) => {
      await appendHistory(audit, record);
      audit.reader.history.refresh();
    },
    catalog,
    policy,
    budgets: portOf(BudgetRows, store),
    log,
  });
  enforcement.enforcer.guesses.beforeGuess = (key) => history.beforeGuess(key);
  onTokens.administration.beforeImport = () => history.beforeImport();
  catalog.follow((key) => void history.lockKeys(key));
  policy.follow(() => void history.lockKeys());
  await history.lockKeys();
  await history.search();
  return history;
}
