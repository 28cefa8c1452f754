/** Workloads with quarterly and yearly budgets, and one that signs during a change freeze. */

import { idOf } from '../deployment/policy.ts';
import { LONG_PERIOD_MAX } from '../model/long-periods.ts';
import { type Actions, action, type Turn } from './action.ts';
import { race, signing } from './spending.ts';

function spend(turn: Turn, workload: string): Promise<boolean> {
  return race(turn, turn.pick([LONG_PERIOD_MAX + 1, 1]), signing(workload));
}

function signOnCall(turn: Turn, fields: object): Promise<boolean> {
  const request = signing('on-call', 'a hotfix');
  return race(turn, 1, { ...request, fields: { ...request.fields, ...fields } });
}

export const RULES: Actions = {
  'spend-quarterly': action(3, (turn) => spend(turn, 'quarterly')),
  'spend-yearly': action(2, (turn) => spend(turn, 'yearly')),

  /** Asks without the flag, without a reason, and with both. */
  'break-glass': action(3, async (turn) => {
    const context = { reason: 'an outage' };
    await signOnCall(turn, { context });
    await signOnCall(turn, { emergency: true });
    return signOnCall(turn, { emergency: true, context });
  }),

  'freeze-on-call': action(0.5, ({ world, host, pick }) =>
    world.change(host, `freeze ${pick(['rule on-call', `workload ${idOf('on-call')}`])}`),
  ),
};
