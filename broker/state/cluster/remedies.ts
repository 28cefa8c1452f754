/** Builds a member's refusals to start, and the steps that they share with the cluster's alarms. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { acceptLogStep, StartRefusal } from '../start-refusal.ts';

export const REPLACEMENT_RUNBOOK = 'docs/runbooks/broker-lost.md';
export const START_AGAIN: Step = {
  page: 'docs/runbooks/alerts.md#restart-the-broker',
  note: 'start this broker again',
};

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

export function replacementSteps(origin: string, when: string): readonly Step[] {
  return [
    { ...removalStep(origin, when), note: 'remove this broker at another member' },
    { page: REPLACEMENT_RUNBOOK, when: 'it is removed', note: 'add a new broker' },
  ];
}

export function divergedRefusal(origin: string, problem: string): StartRefusal {
  return new StartRefusal(problem, [
    {
      page: 'docs/runbooks/database-restored.md#diverged-broker',
      note: "keep this broker's audit log, and repeat its restrictions at another member",
    },
    ...replacementSteps(origin, "the other members' history is the one to keep"),
  ]);
}

export function removedRefusal(origin: string, at: number): StartRefusal {
  return new StartRefusal(
    `${origin} was removed from the cluster on ${new Date(at).toISOString()}, which is final`,
    [{ page: REPLACEMENT_RUNBOOK, note: 'keep its audit log' }],
  );
}

export function revertedRefusal(finding: string): StartRefusal {
  return new StartRefusal(finding, [
    {
      page: 'docs/runbooks/snapshot-reverted.md#cluster-member',
      note: 'restore the newest copy of its data',
    },
    acceptLogStep('accept the loss'),
  ]);
}
