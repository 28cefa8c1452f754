/** Reports the rows that a command's text leaves out, although its JSON has them. */

import type { CliContext } from '../../shared/context.ts';

/** Call it from the `text` view, which prints the first `shown` of the rows. */
export function omitFromText(
  context: CliContext,
  what: string,
  rows: readonly unknown[],
  shown: number,
): void {
  if (rows.length > shown) context.omit?.({ what, count: rows.length - shown, advice: '--json lists them' });
}
