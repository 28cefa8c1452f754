/** Holds documents against the schemas of others, with Debian's jsonschema. */

import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';

/** One line for each violation: where, and what. */
export function violations(
  schema: 'kubernetes.json' | 'bom-1.6.schema.json',
  documents: readonly unknown[],
): readonly string[] {
  const script = fileURLToPath(new URL('schemas/validate.py', import.meta.url));
  return execFileSync('/usr/bin/python3', ['-W', 'ignore::DeprecationWarning', script, schema], {
    input: JSON.stringify(documents),
    encoding: 'utf8',
  })
    .split('\n')
    .filter((line) => line !== '');
}
