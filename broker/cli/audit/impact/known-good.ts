/** Reads the list of claim values that somebody outside vouches for, such as the runs that a CI system knows. */

import { CliError, EXIT } from '../../shared/context.ts';

/**
 * A value a line, with `#` for comment lines; or a JSON array of values, or of objects with one member each, as
 * `gh run list --json databaseId` prints it.
 *
 * @throws CliError also for an empty list, which is what a failed export leaves behind
 */
export function parseKnownGood(content: string, file: string): ReadonlySet<string> {
  const text = content.trim();
  const values = /^[[{]/.test(text)
    ? valuesOfJson(text, file)
    : text
        .split('\n')
        .map((line) => line.trim())
        .filter((line) => line !== '' && !line.startsWith('#'));
  if (values.length === 0)
    throw new CliError(EXIT.usage, `${file} lists no value: every use would be the thief's`);
  return new Set(values);
}

function valuesOfJson(text: string, file: string): string[] {
  let list: unknown;
  try {
    // Ids above 2^53 would be rounded to those of other runs.
    list = JSON.parse(text, (_name, value, parsed?: { source?: string }) =>
      typeof value === 'number' ? parsed?.source : value,
    );
  } catch (cause) {
    throw new CliError(EXIT.usage, `${file} is not JSON: ${(cause as Error).message}`, { cause });
  }
  if (!Array.isArray(list)) throw new CliError(EXIT.usage, `${file} is JSON, but no array`);
  return list.map((item: unknown, index) => {
    const [value, ...others] = typeof item === 'object' && item !== null ? Object.values(item) : [item];
    if (typeof value === 'string' && others.length === 0) return value;
    throw new CliError(
      EXIT.usage,
      `${file}: item ${index + 1} is neither a value nor an object with one member`,
    );
  });
}
