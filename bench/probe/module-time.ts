/** Measures the CPU time that workers spend signing inside SoftHSM2, using the shim in timing-cryptoki.c. */

import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { MODULE } from '../../test/fakes/instance/instance-tokens.ts';
import { editYaml } from '../../test/fakes/instance-config.ts';

export class ModuleTime implements Disposable {
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-timing-'));
  readonly #module = join(this.#directory, 'timing.so');
  readonly #sum = join(this.#directory, 'sum');

  /**
   * Compiles the shim and configures both of an instance's tokens to use it.
   * @throws if there is no C compiler
   */
  async install(directory: string): Promise<void> {
    const source = fileURLToPath(new URL('timing-cryptoki.c', import.meta.url));
    const paths = [`-DTARGET="${MODULE}"`, `-DSUM="${this.#sum}"`];
    execFileSync('gcc', ['-shared', '-fPIC', '-O2', ...paths, '-o', this.#module, source, '-ldl']);
    writeFileSync(this.#sum, new BigUint64Array(1));
    // Workers run as separate users.
    for (const path of [this.#directory, this.#module]) chmodSync(path, 0o755);
    chmodSync(this.#sum, 0o666);
    await editYaml({ directory }, (yaml) => {
      for (const token of [0, 1]) yaml.setIn(['tokens', token, 'module'], this.#module);
    });
  }

  /** The total across all workers since they started. */
  get micros(): number {
    return Number(readFileSync(this.#sum).readBigUInt64LE()) / 1000;
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
