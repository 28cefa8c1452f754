/** The processor time that workers spend inside SoftHSM2 to sign: timing-cryptoki.c says how. */

import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { editYaml } from '../../test/fakes/instance-config.ts';
import { MODULE } from '../../test/fakes/instance-tokens.ts';

export class ModuleTime implements Disposable {
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-timing-'));
  readonly #module = join(this.#directory, 'timing.so');
  readonly #sum = join(this.#directory, 'sum');

  /** Puts it in front of both tokens of an instance. @throws when there is no C compiler */
  async install(directory: string): Promise<void> {
    const source = fileURLToPath(new URL('timing-cryptoki.c', import.meta.url));
    const paths = [`-DTARGET="${MODULE}"`, `-DSUM="${this.#sum}"`];
    execFileSync('gcc', ['-shared', '-fPIC', '-O2', ...paths, '-o', this.#module, source, '-ldl']);
    writeFileSync(this.#sum, new BigUint64Array(1));
    // Workers drop to users of their own.
    for (const path of [this.#directory, this.#module]) chmodSync(path, 0o755);
    chmodSync(this.#sum, 0o666);
    await editYaml({ directory }, (yaml) => {
      for (const token of [0, 1]) yaml.setIn(['tokens', token, 'module'], this.#module);
    });
  }

  /** Of all workers, since their start. */
  get micros(): number {
    return Number(readFileSync(this.#sum).readBigUInt64LE()) / 1000;
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
