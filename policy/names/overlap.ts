/** Defines the answer to whether one request can meet several requirements at once. */

/** `none` and `certain` are proven. Everything else is `possible`. */
export type Overlap = 'none' | 'possible' | 'certain';

/** Bounds the work of all comparisons for one policy. Once it is spent, they answer `possible`. */
export interface Steps {
  left: number;
}

/** Combines alternatives, of which one is enough. Each costs a step. */
export function overlapOfAny<T>(
  alternatives: Iterable<T>,
  steps: Steps,
  overlapOf: (alternative: T) => Overlap,
): Overlap {
  let best: Overlap = 'none';
  for (const alternative of alternatives) {
    if (steps.left-- <= 0) return 'possible';
    const overlap = overlapOf(alternative);
    if (overlap === 'certain') return overlap;
    if (overlap === 'possible') best = overlap;
  }
  return best;
}
