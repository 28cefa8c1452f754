/** Detects a build that cannot run on the Node that a live upgrade would start it with. */

import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { startProcess } from '../../../hsm-adapters/processes/start-process.ts';
import { bundledNodeOf } from './installed-node.ts';

/** From this Node on, a child process needs `--allow-net` to open its channel. */
const STRICT_NODE = 'v26.11';
/** The first release that passes that flag to every child. */
const FIRST_RELEASE = '0.6.0';

const isBefore = (version: string, other: string): boolean =>
  version.localeCompare(other, 'en', { numeric: true }) < 0;

/**
 * Returns why `program` cannot take over, with the other way to run it. If a version cannot be read, the handover
 * decides: it fails safely, but blames the tokens.
 *
 * @param node the file that the supervisor starts. npm replaces it in place, so it may not be the running Node.
 */
export async function nodeMismatch(program: string, node = process.execPath): Promise<string | undefined> {
  const release = releaseOf(program);
  if (release === undefined || !isBefore(release, FIRST_RELEASE)) return undefined;
  const version = await versionOf(node);
  if (version === undefined || isBefore(version, STRICT_NODE)) return undefined;

  const problem = `release ${release} does not run on Node ${version}, and a live rollback cannot change Node`;
  if (existsSync(bundledNodeOf(program))) {
    return `${problem}: with that release installed, restart the service (\`systemctl restart lastmile\`), which runs it on its own Node`;
  }
  return `${problem}: make the service run that release on Node 26.10 instead of ${node}, and restart it`;
}

/** Returns the exception to the advice to install an earlier build and upgrade to it, or an empty string. */
export function restartRollbackHint(): string {
  if (isBefore(process.version, STRICT_NODE)) return '';
  return `; a release before ${FIRST_RELEASE} does not run on Node ${process.version}, so install it with its own Node and restart the service instead`;
}

function releaseOf(program: string): string | undefined {
  try {
    const { version } = JSON.parse(readFileSync(join(program, '../../package.json'), 'utf8'));
    return typeof version === 'string' ? version : undefined;
  } catch {
    return undefined;
  }
}

async function versionOf(node: string): Promise<string | undefined> {
  try {
    const child = startProcess(node, ['--version'], {
      cwd: '/',
      stdio: ['ignore', 'pipe', 'ignore'],
      timeout: 10_000,
    });
    const [printed] = await Promise.all([text(child.stdout), once(child, 'close')]);
    return /^v\S+/.exec(printed)?.[0];
  } catch {
    return undefined;
  }
}
