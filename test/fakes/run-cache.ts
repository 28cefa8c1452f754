/** vitest's `globalSetup`: a directory that the tests of one run share, for compiled code and for an instance that they copy. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export function setup(): () => void {
  // Called for each project of the run.
  if (process.env['RUN_CACHE'] !== undefined) return () => undefined;
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-run-'));
  process.env['RUN_CACHE'] = directory;
  // Stripping types is half of what a `lastmile` command costs in a clone.
  process.env['NODE_COMPILE_CACHE'] = join(directory, 'compiled');
  return () => rmSync(directory, { recursive: true, force: true });
}
