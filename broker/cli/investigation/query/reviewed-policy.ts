/** Provides the policy loading and the table formatting that the review commands share. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { type Access, activePolicy } from '../../../evidence/query/active-policy.ts';
import type { loadedPolicy } from '../../../evidence/shared/loaded-policy.ts';
import { readPolicyToJudge } from '../../input/policy-file.ts';
import type { CliContext } from '../../shared/context.ts';
import { table } from '../../shared/output.ts';

/** Loads the `--policy` file if given, otherwise the active policy. */
export async function reviewedPolicy(
  context: CliContext,
  file: string | undefined,
  access: Access | undefined,
): Promise<ReturnType<typeof loadedPolicy>> {
  const administrators = access?.administrators;
  if (file !== undefined) return readPolicyToJudge(context, file, administrators);
  if (access === undefined)
    throw new CliError(EXIT.usage, 'a copy of the log does not include the policy: give it with --policy');
  return activePolicy(access);
}

const MAX_ROWS = 50;

/** Reports the rows that it cuts to the runner. */
export function section<Row>(
  context: CliContext,
  title: string,
  head: readonly string[],
  rows: readonly Row[],
  cells: (row: Row) => readonly (string | number)[],
): string {
  if (rows.length === 0) return '';
  const count = Math.max(0, rows.length - MAX_ROWS);
  context.omit?.({ what: `rows of "${title}"`, count, advice: '--json has all' });
  return `\n${title} (${rows.length}):\n${table(head, rows.slice(0, MAX_ROWS).map(cells))}`;
}
