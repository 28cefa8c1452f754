/** Parses times given on the command line. */

import { InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../policy/names/duration.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { parseTime } from '../../common/parse-time.ts';

/** Parses an absolute time and returns it as RFC 3339 in UTC. */
export function absoluteTime(text: string): string {
  const at = parseTime(text);
  if (at === undefined)
    throw new InvalidArgumentError('Give a time such as 2026-11-20T08:00:00Z, or a date such as 2026-11-20.');
  return new Date(at).toISOString();
}

/** Parses an absolute time or a time ago (`15m`, `2h`, `30d`). Returns RFC 3339 in UTC, the format of audit entries. */
export function timeOrAgo(text: string): string {
  const ago = parseDuration(text);
  const at = ago === undefined ? parseTime(text) : Date.now() - ago;
  // Reject times before 1970: no entry is that old, and very early years have a different string format.
  if (at === undefined || at < 0)
    throw new InvalidArgumentError(
      'Give a time such as 2026-11-20T08:00:00Z, a date such as 2026-11-20, or how long ago: 15m, 2h, 30d.',
    );
  return new Date(at).toISOString();
}

/** @throws CliError if the range is empty, because an empty result would then be misleading */
export function requireRange({ since, until }: { readonly since?: string; readonly until?: string }): void {
  if (since === undefined || until === undefined || since < until) return;
  throw new CliError(EXIT.usage, `--since ${since} is not before --until ${until}`);
}
