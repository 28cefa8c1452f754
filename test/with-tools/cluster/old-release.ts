/** An earlier release, built from the git history, with a Node that it runs on. */

import { execFileSync, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { cpSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { oldNode, RELEASE_0_5_0 } from '../../fakes/instance/old-node.ts';

const ROOT = join(import.meta.dirname, '../../..');

export class OldRelease {
  readonly directory = join(realpathSync(tmpdir()), `lastmile-release-${randomUUID()}`);
  /** The entry point, which exists after `build`. */
  readonly program = join(this.directory, 'dist/broker/main.js');
  /** A shallow clone or a source archive lacks the commit, and reports the tests as skipped. */
  readonly isAvailable: boolean;
  readonly #commit: string;

  constructor(commit: string) {
    this.#commit = commit;
    this.isAvailable = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status === 0;
  }

  async build(): Promise<void> {
    mkdirSync(this.directory);
    this.#shell(`git archive ${this.#commit} | tar -xC "$0"`);
    // Install the release's own dependencies: its build refuses a package that its lockfile lacks.
    this.#shell('npm_config_prefer_offline=true bash "$0/deploy/bootstrap.sh"');
    // A bundle starts several times faster than the sources. `npm run build` would also compile the types.
    const build = "await (await import('./deploy/build/build.ts')).buildTree(process.cwd(), process.argv[1])";
    const args = ['--input-type=module', '--eval', build, join(this.directory, 'dist')];
    execFileSync(process.execPath, args, { cwd: this.directory });
    if (!this.#needsOldNode()) return;
    cpSync(join(await oldNode(), 'bin/node'), join(this.directory, 'dist/runtime/bin/node'));
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** A release after 0.5.0 runs on the Node of its own lockfile. */
  #needsOldNode(): boolean {
    const args = ['merge-base', '--is-ancestor', this.#commit, RELEASE_0_5_0];
    return spawnSync('git', args, { cwd: ROOT }).status === 0;
  }

  #shell(script: string): void {
    execFileSync('bash', ['-o', 'pipefail', '-c', script, this.directory], { cwd: ROOT });
  }
}
