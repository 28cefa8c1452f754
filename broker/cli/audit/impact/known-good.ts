/** Reads the list of claim values that somebody outside vouches for, such as the runs that a CI system knows. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { columnKey, type ListFlags, parseList } from '../../input/list.ts';

/**
 * Accepts every form of `parseList`. A column or JSON member named like the claim is used without `--column`.
 *
 * @throws CliError also for an empty list, which is what a failed export leaves behind
 */
export function parseKnownGood(
  text: string,
  file: string,
  claim: string,
  flags: ListFlags,
): ReadonlySet<string> {
  const items = parseList(text, file, { isColumn: (key) => key === columnKey(claim) }, flags);
  if (items.length === 0)
    throw new CliError(EXIT.usage, `${file} lists no value: every use would be the thief's`);
  return new Set(items.map(({ value }) => value));
}
