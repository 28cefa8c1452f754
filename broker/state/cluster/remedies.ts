/** Builds the steps that the cluster's alarms and its refusals to start have in common. */

import type { Step } from '../../common/alarms/remedy.ts';
import { lastmileLine } from '../../common/command-hint.ts';

/** @param awaited every awaited member, because `cluster go-on` refuses a shorter list */
export function goOnStep(awaited: readonly string[], when: string): Step {
  const command =
    awaited.length === 0
      ? lastmileLine`cluster go-on --reason '…'`
      : lastmileLine`cluster go-on --without ${awaited} --reason '…'`;
  return { command, when, note: 'give up the missing records, which exhausts every budget' };
}

export function removalStep(origin: string, when: string): Step {
  return { command: lastmileLine`cluster remove ${origin} --reason '…'`, when };
}
