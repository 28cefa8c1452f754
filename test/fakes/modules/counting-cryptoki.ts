/** SoftHSM with an HSM-style log and usage counters. See counting-cryptoki.c. */

import { execFile, execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { MODULE, placeForeign, type TokenPlace } from '../instance/instance-tokens.ts';
import { editYaml } from '../instance-config.ts';

export const CKA_USAGE_COUNT = 0x8000_0101;

export class CountingCryptoki {
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-counting-'));
  readonly module: string = join(this.#directory, 'counting.so');
  /** The log of all tokens behind the shim. */
  readonly log: string = join(this.#directory, 'hsm.log');
  readonly #unasked = join(this.#directory, 'orders', 'unasked');

  /** With `needsLimit`, only keys with a CKA_USAGE_LIMIT count, as on a Luna. @throws when there is no C compiler */
  constructor({ needsLimit = false } = {}) {
    const source = fileURLToPath(new URL('counting-cryptoki.c', import.meta.url));
    const paths = [`-DTARGET="${MODULE}"`, `-DLOG="${this.log}"`, `-DUNASKED="${this.#unasked}"`];
    const limits = join(this.#directory, 'limits');
    writeFileSync(limits, '');
    chmodSync(limits, 0o666);
    if (needsLimit) paths.push(`-DLIMITS="${limits}"`);
    execFileSync('gcc', [
      '-shared',
      '-fPIC',
      '-Wall',
      '-Werror',
      ...paths,
      '-o',
      this.module,
      source,
      '-ldl',
    ]);
    writeFileSync(this.log, '');
    mkdirSync(join(this.#directory, 'orders'));
    // Workers drop to users of their own.
    for (const path of [this.#directory, this.module]) chmodSync(path, 0o755);
    chmodSync(join(this.#directory, 'orders'), 0o777);
    chmodSync(this.log, 0o666);
  }

  /** Puts the shim in front of both tokens, and reconciles their log every second. */
  async install(directory: string): Promise<void> {
    await editYaml({ directory }, (yaml) => {
      for (const i of [0, 1]) yaml.setIn(['tokens', i, 'module'], this.module);
      yaml.set('reconciliation', {
        interval: '1s',
        tokens: ['a', 'b'].map((name) => ({ name, log: this.log })),
      });
    });
  }

  /** Bypasses the broker to create one ECDSA signature with the PIN. Needs only SoftHSM. */
  async signAround(place: TokenPlace, ckaId: string): Promise<void> {
    await placeForeign(place, { make: 'signature', ckaId }, this.module);
  }

  /** The same with OpenSC's `pkcs11-tool`. */
  async signWithTool({ directory, token }: TokenPlace, ckaId: string): Promise<void> {
    const cwd = join(directory, 'tokens', token);
    const { uid, gid } = statSync(cwd);
    const pin = readFileSync(join(directory, 'secrets', `token-${token}.pin`), 'utf8').trim();
    const signing = promisify(execFile)(
      'pkcs11-tool',
      [
        '--module',
        this.module,
        `--token-label=lastmile-${token}`,
        `--pin=${pin}`,
        '--sign',
        '--mechanism=ECDSA',
        `--id=${ckaId}`,
      ],
      { cwd, uid, gid, env: { PATH: process.env['PATH'], SOFTHSM2_CONF: 'softhsm2.conf' } },
    );
    signing.child.stdin?.end(Buffer.alloc(32, 1));
    await signing;
  }

  /** Makes the next ECDSA signature trigger a second one that the worker does not report. */
  signUnasked(): void {
    writeFileSync(this.#unasked, '');
  }

  remove(): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/** Returns the CKA_ID of a key's first version. Also reads the tokens' counters, so that any later use is detected. */
export async function ckaIdOf(auditor: ControlClient, key: string): Promise<string> {
  const { tokens } = await auditor.audit('Reconcile', {});
  return tokens.flatMap(({ keys }) => keys).find((one) => one.key === `${key}#1`)!.ckaId;
}
