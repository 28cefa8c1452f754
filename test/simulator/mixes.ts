/** Defines how scenarios draw their brokers and actions. */

import { QUESTIONS } from './actions/questions.ts';
import { TRAILS } from './actions/trail.ts';

export interface Mix {
  readonly steps: number;
  /** A scenario draws its number of brokers from this list. */
  readonly brokers: readonly number[];
  /** These two adjust a group's share of the runs, and an action's weight. */
  share(declared: number): number;
  weight(action: string, declared: number): number;
}

export const STANDARD: Mix = {
  steps: 45,
  brokers: [1, 1, 1, 2, 3, 3, 3],
  share: (declared) => declared,
  weight: (_action, declared) => declared,
};

/** Long runs in which rare changes and accidents meet more often, and less time goes to queries and pruning. */
export const DENSE: Mix = {
  steps: 150,
  brokers: [1, 1, 1, 2, 2, 3],
  share: (declared) => Math.max(declared, 0.5),
  weight(action, declared) {
    const isQuery = action !== 'status' && (action in QUESTIONS || action in TRAILS);
    if (isQuery || action === 'prune') return declared / 4;
    return 1.5 * Math.sqrt(declared);
  },
};
