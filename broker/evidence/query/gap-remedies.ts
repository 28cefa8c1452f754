/** Says how to get an answer without gaps. */

import { acceptAdvice, sinceAfter } from '../../audit/history/gap-advice.ts';
import type { Gap } from '../../audit/history/verdict.ts';
import { type Advice, advice, mention } from '../../common/advice.ts';

export const SET_ARCHIVE =
  "set `archive` in the client profile, or LASTMILE_ARCHIVE, to the archive's directory";

export const ARCHIVE_ADVICE: Advice = advice`to include archived entries, ${SET_ARCHIVE}; or use ${mention('audit restore')} to add them to a copy of the log, and query it with --directory`;

/** Adds to `acceptAdvice` the `--since` that avoids all its gaps. Only for a command that has that option. */
export function gapAdvice(gaps: readonly Gap[]): string[] {
  const since = sinceAfter(gaps);
  if (since === undefined) return [];
  return [...acceptAdvice(gaps), `to ask only about the time after the gap, use --since ${since}`];
}
