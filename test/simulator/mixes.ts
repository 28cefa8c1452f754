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
  steps: 150,
  brokers: [1, 1, 2, 3, 3, 3],
  share: (declared) => declared,
  weight: (_action, declared) => declared,
};

/** Short runs in which rare changes and accidents meet more often, and less time goes to queries and pruning. */
export const DENSE: Mix = {
  steps: 70,
  brokers: [1, 1, 1, 2, 2, 3],
  share: (declared) => (declared === 1 ? 1 : 0.38),
  weight(action, declared) {
    if (action === 'repair') return 6;
    const isQuery = action !== 'status' && (action in QUESTIONS || action in TRAILS);
    if (isQuery || action === 'prune') return declared / 4;
    return 1.5 * Math.sqrt(declared);
  },
};
