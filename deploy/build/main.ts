/** Builds dist/, for `npm run build`, `npm pack` and an install from git. LASTMILE_COMMIT names the commit where git cannot. */

import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { sourceCommit } from '../../broker/common/telemetry/version.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const out = join(ROOT, 'dist');
const manifest = join(out, 'package.json');

// The first `npx lastmile` in a clone links the clone into npm's cache, which runs `prepare` and hides its output.
// A clone runs from its sources, so that needs no build.
const { npm_command: npmCommand, npm_config_local_prefix: npmProject } = process.env;
const isPrepare = process.env['npm_lifecycle_event'] === 'prepare';
if (isPrepare && npmCommand === 'exec' && npmProject === resolve(ROOT)) process.exit(0);

if (
  existsSync(out) &&
  !(existsSync(manifest) && readFileSync(manifest, 'utf8').includes('"name": "lastmile"'))
) {
  process.stderr.write('build: dist/ exists and is not an earlier build; move it away first\n');
  process.exit(1);
}
rmSync(out, { recursive: true, force: true });
const commit = sourceCommit() ?? (process.env['LASTMILE_COMMIT'] || undefined);
// Imported here, because the bundler is slow to load.
const { buildTree } = await import('./build.ts');
// For the `agent` image. With npm, the agent comes in lastmile-client.
await buildTree(ROOT, out, commit, { hasAgent: process.argv.includes('--with-agent') });
