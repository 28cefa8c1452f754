/** The actions that an accident can interrupt, and the moments at which it does. */

import { ACCESS } from './access.ts';
import { DATA } from './data.ts';
import { LIFECYCLE, RETIREMENT } from './keys.ts';
import { APPROVALS, BUDGETS } from './spending.ts';

export const INTERRUPTIBLE = Object.values({
  ...DATA,
  ...BUDGETS,
  ...APPROVALS,
  ...RETIREMENT,
  ...LIFECYCLE,
  ...ACCESS,
});

/** A commit takes 2 ms and a call to an HSM 10 ms, so these fall between the steps of most operations. */
export const INTERRUPTION_DELAYS_MS = [0, 1, 3, 8, 10, 12, 20, 31, 45, 62];
