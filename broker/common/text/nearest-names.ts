/** Finds the names that a mistyped one most likely stands for. */

import { editDistance } from '../../base/edit-distance.ts';

/** Returns up to `most` names, nearest first. Only the last segment of `written` sets the tolerance. */
export function nearestNames(written: string, names: Iterable<string>, most = 3): string[] {
  const tolerance = Math.max(2, Math.floor((written.length - written.lastIndexOf('/')) / 3));
  return [...new Set(names)]
    .map((name) => ({ name, distance: distanceTo(name, written, tolerance) }))
    .filter(({ distance }) => distance <= tolerance)
    .sort((a, b) => a.distance - b.distance)
    .slice(0, most)
    .map(({ name }) => name);
}

/** Also compares the name as its identity provider spells it. An exact spelling ranks before another case. */
function distanceTo(name: string, written: string, tolerance: number): number {
  const unescaped = name.replaceAll(/_([0-9a-f]{2})/g, (_, hex) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
  const spellings = [...new Set([name, unescaped])];
  if (spellings.includes(written)) return -1;
  const distances = spellings
    .filter((spelling) => Math.abs(spelling.length - written.length) <= tolerance)
    .map((spelling) => editDistance(written.toLowerCase(), spelling.toLowerCase()));
  return Math.min(...distances);
}
