/** Raises alarms for destructions that are blocked. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Blocker } from '../../keys/blockers/blocker.ts';
import { blockerAlarms } from '../../keys/blockers/blocker-alarms.ts';
import type { BlockedTask } from '../../keys/blockers/blocker-remedies.ts';
import { destroyLine } from '../../keys/destruction/destroy-command.ts';
import type { Destruction, Destructions } from '../../keys/destruction/destructions.ts';

export function destructionAlarms(destructions: Pick<Destructions, 'list'>, now: number): Alarm[] {
  return destructions.list().flatMap((destruction) => {
    const { key, version, blocker } = destruction;
    if (blocker === undefined) return [];
    return blockerAlarms([blockedDestruction(destruction, blocker)], now, {
      summary: () => `${key}#${version} is not destroyed yet: ${blocker.fact}`,
    });
  });
}

export function blockedDestruction(destruction: Destruction, blocker: Blocker): BlockedTask {
  const subject = `${destruction.key}@${destruction.version}`;
  return { subject, blocker, steps: furtherSteps(subject, destruction, blocker) };
}

/** Some blockers, such as a lost log or a higher count of ciphertexts, end only if the destruction is cancelled. */
function furtherSteps(id: string, destruction: Destruction, blocker: Blocker): Step[] {
  if (!destruction.isCancellable) return [];
  const { without = [], despiteReads = false } = destruction;
  const accepted = { abandoned: destruction.abandoned, despiteGaps: without.length > 0, despiteReads };
  if ('loss' in blocker) {
    const command = destroyLine(id, { ...accepted, ...blocker.loss });
    return [
      { command, when: 'you have cancelled it, and any data that still needs the version may be lost' },
    ];
  }
  const cancel = { command: lastmileLine`keys resume ${id} --reason '…'`, note: 'cancel the destruction' };
  if (blocker.id !== 'schedule-future-dated') return [{ ...cancel, when: 'the version is to be kept' }];
  return [
    { ...cancel, when: 'the date is right' },
    { command: destroyLine(id, accepted), when: 'the version is still to be destroyed' },
  ];
}
