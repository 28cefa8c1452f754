/** Finds earlier releases by their fixtures, and builds them from the git history. */

import { execFile, execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { realpathSync, rmSync, symlinkSync } from 'node:fs';
import { cp, mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { outsideWindow } from '../../../broker/common/telemetry/release-window.ts';
import { VERSION } from '../../../broker/common/telemetry/version.ts';
import { built } from '../../counterparts/support.ts';
import { RELEASES } from '../../integration/old-instances/stored-instance.ts';

const ROOT = join(import.meta.dirname, '../../..');
const run = promisify(execFile);

export function versionAt(commit: string): string {
  try {
    const options = { cwd: ROOT, encoding: 'utf8', stdio: 'pipe' } as const;
    return JSON.parse(execFileSync('git', ['show', `${commit}:package.json`], options)).version;
  } catch (cause) {
    throw new Error(`commit ${commit} is missing; use a full clone, or run \`git fetch --unshallow\``, {
      cause,
    });
  }
}

/** Returns the commit of the newest recorded release with such a version. */
function newestRelease(isWanted: (version: string) => boolean): string {
  const [newest] = RELEASES.map((commit) => ({ commit, version: versionAt(commit) }))
    .filter(({ version }) => isWanted(version))
    .toSorted((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }));
  if (newest === undefined) throw new Error('no such release is recorded in test/integration/old-instances');
  return newest.commit;
}

export const previousRelease = (): string => newestRelease((version) => version !== VERSION);

export const releaseBelowWindow = (): string =>
  newestRelease((version) => outsideWindow(version) !== undefined);

export class OldRelease {
  readonly directory = join(realpathSync(tmpdir()), `lastmile-release-${randomUUID()}`);
  /** The entry point, which exists after `build`. */
  readonly program = join(this.directory, 'dist/broker/main.js');
  readonly version: string;
  readonly #commit: string;

  constructor(commit: string) {
    this.#commit = commit;
    this.version = versionAt(commit);
  }

  async build(): Promise<void> {
    const cached = await built(`release-${this.#commit}`, [], (place) => buildRelease(this.#commit, place));
    await cp(cached, this.directory, { recursive: true });
  }

  /** Points the link that starts a broker at a build, as installing a package does, and returns the link. */
  link(name: string, program: string): string {
    const link = join(this.directory, `lastmile-${name}`);
    rmSync(link, { force: true });
    symlinkSync(program, link);
    return link;
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Leaves the bundle in `place`, with the one package that it loads. A bundle starts several times faster than the sources. */
async function buildRelease(commit: string, place: string): Promise<void> {
  // Node runs no TypeScript below node_modules, where the cache is by default.
  await using tree = await mkdtempDisposable(join(tmpdir(), 'lastmile-release-'));
  // Install the release's own dependencies: its build refuses a package that its lockfile lacks.
  const install = `git archive ${commit} | tar -xC "$0" && npm_config_prefer_offline=true bash "$0/deploy/bootstrap.sh"`;
  await run('bash', ['-o', 'pipefail', '-c', install, tree.path], { cwd: ROOT });
  // `npm run build` would also compile the types.
  const build = "await (await import('./deploy/build/build.ts')).buildTree(process.cwd(), process.argv[1])";
  await run(process.execPath, ['--input-type=module', '--eval', build, join(place, 'dist')], {
    cwd: tree.path,
  });
  await cp(join(tree.path, 'node_modules/pkcs11js'), join(place, 'node_modules/pkcs11js'), {
    recursive: true,
  });
}
