/** One broker's own view of a SoftHSM2 token, from which a test can take keys. See hiding-cryptoki.c. */

import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MODULE } from '../instance/instance-tokens.ts';

const INCLUDES = join(import.meta.dirname, '../../../node_modules/pkcs11js/includes');

export class HidingCryptoki implements Disposable {
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-hiding-'));
  readonly #list = join(this.#directory, 'hidden');
  readonly module = join(this.#directory, 'hiding.so');
  readonly environment = { HIDDEN_LABELS: this.#list };

  /** @throws when there is no C compiler */
  constructor() {
    // Workers drop to users of their own.
    chmodSync(this.#directory, 0o755);
    const flags = ['-shared', '-fPIC', `-I${INCLUDES}`, `-DTARGET="${MODULE}"`];
    execFileSync('gcc', [...flags, join(import.meta.dirname, 'hiding-cryptoki.c'), '-o', this.module]);
  }

  /** Hides every version of these keys, and shows the other keys. */
  hide(...keys: string[]): void {
    writeFileSync(`${this.#list}.new`, keys.map((key) => `${key}#\n`).join(''));
    chmodSync(`${this.#list}.new`, 0o644);
    renameSync(`${this.#list}.new`, this.#list);
  }

  hideAll(): void {
    this.hide('');
  }

  showAll(): void {
    this.hide();
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true });
  }
}
