/** Builds dist/, for `npm run build`, `npm pack` and an install from git. LASTMILE_COMMIT names the commit where git cannot. */

import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { sourceCommit } from '../../broker/common/telemetry/version.ts';
import { buildTree } from './build.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const out = join(ROOT, 'dist');
const manifest = join(out, 'package.json');

if (
  existsSync(out) &&
  !(existsSync(manifest) && readFileSync(manifest, 'utf8').includes('"name": "lastmile"'))
) {
  process.stderr.write('build: dist/ exists and is not an earlier build; move it away first\n');
  process.exit(1);
}
rmSync(out, { recursive: true, force: true });
const commit = sourceCommit() ?? (process.env['LASTMILE_COMMIT'] || undefined);
// For the `agent` image. With npm, the agent comes in lastmile-client.
await buildTree(ROOT, out, commit, { hasAgent: process.argv.includes('--with-agent') });

// The types of `lastmile/client`.
const compiler = [join(ROOT, 'node_modules/typescript/bin/tsc'), '-p', join(ROOT, 'tsconfig.client.json')];
execFileSync(process.execPath, [...compiler, '--emitDeclarationOnly', '--outDir', join(out, 'types')], {
  stdio: ['ignore', 2, 2],
});
