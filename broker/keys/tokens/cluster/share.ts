/** Has the tokens of one broker go by its cluster. */

import type { LoginLedger } from '../../../../hsm-adapters/supervisor/ledger.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { Cluster } from '../../../state/cluster/cluster.ts';
import type { StateStore } from '../../../state/sqlite/database.ts';
import type { PinsInForce } from '../workers/pins-in-force.ts';
import type { TokenWorkers } from '../workers/token-workers.ts';
import { LoginTurns } from './login-turns.ts';
import { PinPlans } from './pin-plans.ts';
import { SerialView } from './serial-view.ts';
import { SharedTokens } from './shared-tokens.ts';

/** What a broker's own ledger asks of the cluster. */
export interface SharedLogins {
  readonly view: SerialView;
  readonly turns: LoginTurns;
}

interface Sharing {
  readonly store: StateStore;
  readonly cluster: Cluster;
  readonly ledger: { shared: SharedLogins | undefined };
  /** The same, with entries in the log. */
  readonly ledgerOf: (name: string) => LoginLedger;
  readonly workers: TokenWorkers;
  readonly pins: PinsInForce;
  readonly log: Log;
}

/** Before any worker can ask this broker's ledger for a login. */
export function shareTokens({ store, cluster, ledger, ledgerOf, workers, pins, log }: Sharing): void {
  const view = new SerialView(store, cluster);
  const turns = new LoginTurns(view);
  const changes = workers.pins;
  const plans = new PinPlans({
    view,
    changes,
    pins,
    clearLogins: (token, serial) => ledgerOf(token.name).clear(serial),
    log,
  });
  ledger.shared = { view, turns };
  changes.mayChange = (serial) => plans.mayChange(serial);
  const tokens = new SharedTokens({
    view,
    turns,
    plans,
    pins,
    tokens: () => workers.tokens,
    onUnblocked: (token) => {
      // Why a plan has ended stays, for the operator who waits for it.
      const { step } = changes.describe(token);
      if (step === 'changing' || step === 'changed') changes.unblocked(token);
    },
    log,
  });
  workers.shared = { plans, tokens };
}
