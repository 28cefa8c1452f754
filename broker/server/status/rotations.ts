/** Builds status warnings for key rotations that are blocked or waiting for clients. */

import { lastmile } from '../../common/command-hint.ts';
import type { Rotations } from '../../keys/rotation/key-rotation.ts';

const MAX_LISTED = 3;

export function rotationWarnings(
  rotations: Pick<Rotations, 'list' | 'blockingConsumers'>,
): readonly string[] {
  // Blocked rotations first.
  const all = rotations.list().toSorted((a, b) => Number(b.problem !== '') - Number(a.problem !== ''));
  const waiting = all.flatMap((rotation) => {
    const why = rotation.problem || rotations.blockingConsumers(rotation);
    return why === '' ? [] : [`the rotation of ${rotation.key} waits: ${why}`];
  });
  const more = waiting.length - MAX_LISTED;
  const lines = [...waiting.slice(0, MAX_LISTED), ...(more > 0 ? [`${more} more rotations wait`] : [])];
  return lines.map((line) => `${line}; ${lastmile`keys rotation list`}`);
}
