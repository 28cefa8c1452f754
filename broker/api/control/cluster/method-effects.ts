/** Derives how a cluster handles a control method from its `effect` in the method table. */

import { CONTROL_TRAITS, type Method } from '../../../base/methods.ts';

interface Effect {
  /** It changes replicated state, so the response waits for the other brokers and lists them. */
  readonly isShared: boolean;
  /** It may remove access. */
  readonly takesAway: boolean;
  /** It may grant access, so a broker with a stale replica refuses it. */
  readonly grants: boolean;
}

export function effectOf({ service, name }: Pick<Method, 'service' | 'name'>): Effect {
  // Fails closed: a method outside the table gets the strictest handling.
  const effect = CONTROL_TRAITS.get(`${service}.${name}`)?.effect ?? 'mixed';
  return {
    isShared: effect !== 'none' && effect !== 'local',
    takesAway: effect === 'restrictive' || effect === 'mixed',
    grants: effect !== 'none' && effect !== 'restrictive',
  };
}
