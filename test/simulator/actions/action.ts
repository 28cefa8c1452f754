/** Defines an action: one thing that a workload, an approver or an operator does, or that happens to them. */

import type { Host } from '../deployment/host.ts';
import type { World } from '../world.ts';

export interface Turn {
  readonly world: World;
  /** Where the action takes place. Its broker runs, if any does. */
  readonly host: Host;
  /** Makes a choice that depends only on the step, so that it survives the removal of other steps. */
  readonly pick: <T>(choices: readonly T[]) => T | undefined;
}

export interface Action {
  /** How often it occurs, relative to the others. */
  readonly weight: number;
  /** Returns true if it had its effect, and false if it was refused or there was nothing to do it to. */
  readonly run: (turn: Turn) => Promise<boolean>;
}

export type Actions = Readonly<Record<string, Action>>;

export function action(weight: number, run: Action['run']): Action {
  return { weight, run };
}
