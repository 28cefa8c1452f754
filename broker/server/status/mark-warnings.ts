/** Summarises the operations that each token fails, for `status` and the metrics. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { Mark, TokenMarks } from '../../keys/tokens/token-marks.ts';

/** Counts the marked versions by operation and algorithm, such as `encrypt A256GCM`. */
export function countMarks(marks: readonly Mark[]): readonly (readonly [operation: string, count: number])[] {
  const groups = Map.groupBy(marks, ({ call, algorithm }) => `${call} ${algorithm}`);
  return [...groups].map(([operation, { length }]) => [operation, length]);
}

export function markWarnings(tokens: readonly TokenAdapter[], marks: TokenMarks): readonly string[] {
  return tokens.flatMap((token) =>
    countMarks(marks.of(token)).map(
      ([operation, count]) =>
        `token ${token.name} fails to ${operation} with ${count} of its key versions; ${lastmile`tokens status ${token.name}`} says why`,
    ),
  );
}
