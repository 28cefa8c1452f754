/** An earlier release, run from its sources in the git history. */

import { execFileSync, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { cpSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../../..');

export class OldRelease {
  readonly directory = join(realpathSync(tmpdir()), `lastmile-release-${randomUUID()}`);
  /** The entry point, which exists after `checkOut`. */
  readonly program = join(this.directory, 'broker/main.ts');
  /** A shallow clone or a source archive lacks the commit, and reports the tests as skipped. */
  readonly isAvailable: boolean;
  readonly #commit: string;

  constructor(commit: string) {
    this.#commit = commit;
    this.isAvailable = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status === 0;
  }

  checkOut(): void {
    mkdirSync(this.directory);
    this.#shell(`git archive ${this.#commit} | tar -xC "$0"`);
    // Child processes may not follow a symbolic link out of the checkout. Hard links fail across file systems.
    this.#shell('cp -al node_modules/ "$0" 2>/dev/null || cp -a node_modules/ "$0"');
    cpSync(join(ROOT, 'native'), join(this.directory, 'native'), { recursive: true });
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  #shell(script: string): void {
    execFileSync('bash', ['-o', 'pipefail', '-c', script, this.directory], { cwd: ROOT });
  }
}
