/** Defines how scenarios draw their brokers and actions. */

import { QUESTIONS } from './actions/questions.ts';
import { TRAILS } from './actions/trail.ts';

export interface Mix {
  /** A seed draws its least number of steps from this list. */
  readonly steps: readonly number[];
  /** If set, a seed draws its number of brokers from this list, instead of taking its opening's. */
  readonly brokers?: readonly number[];
  /** These two adjust a group's share of the runs, and an action's weight. */
  share(declared: number): number;
  weight(action: string, declared: number): number;
}

export const STANDARD: Mix = {
  steps: [12, 12, 16, 16, 20, 50],
  share: (declared) => declared,
  weight: (_action, declared) => declared,
};

/** Long runs in which rare changes and accidents meet more often, and less time goes to queries and pruning. */
export const DENSE: Mix = {
  steps: [70],
  brokers: [1, 1, 2, 3],
  share: (declared) => Math.max(declared, 0.5),
  weight(action, declared) {
    const isQuery = action !== 'status' && (action in QUESTIONS || action in TRAILS);
    if (isQuery || action === 'prune') return declared / 4;
    return 1.5 * Math.sqrt(declared);
  },
};
