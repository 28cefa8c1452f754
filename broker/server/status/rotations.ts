/** Raises alarms for key rotations that are blocked or waiting for clients. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { blockerAlarms } from '../../keys/blockers/blocker-alarms.ts';
import type { Rotations } from '../../keys/rotation/key-rotation.ts';
import { blockedRotation } from '../../keys/rotation/rotation-state.ts';

const MAX_LISTED = 3;

export function rotationAlarms(
  rotations: Pick<Rotations, 'list' | 'activationBlocker'>,
  now: number,
): Alarm[] {
  // Blocked rotations first.
  const all = rotations.list().toSorted((a, b) => Number(b.problem !== '') - Number(a.problem !== ''));
  const waiting = all.flatMap((rotation) => {
    const blocker = rotation.problem === '' ? rotations.activationBlocker(rotation) : rotation.blocker;
    if (blocker === undefined) return [];
    return blockedRotation(rotation.key, blocker);
  });
  const listed = waiting.slice(0, MAX_LISTED).flatMap((task) =>
    blockerAlarms([task], now, {
      summary: () => `the rotation of ${task.subject} waits: ${task.blocker.fact}`,
    }),
  );
  const more = waiting.slice(MAX_LISTED);
  const others = blockerAlarms(more, now, {
    summary: (tasks) =>
      `${tasks.length} more rotations wait, such as that of ${tasks[0].subject}: ${tasks[0].blocker.fact}`,
    details: { command: lastmileLine`keys rotation list`, note: 'list them' },
  });
  return [...listed, ...others];
}
