/** A simulated network HSM that holds thousands of keys at no cost of its own. See flat-cryptoki.c. */

import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, closeSync, mkdtempSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FaultyCryptoki } from './faulty-cryptoki.ts';

/** The first fields of `struct device`, in bytes. */
const OFFSETS = { delayMicros: 0, calls: 4, label: 8, pin: 24 } as const;
const PIN_BYTES = 64;

export class FlatCryptoki implements Disposable {
  /** The wrapper in front of the device, which crashes workers, fails calls and changes the firmware version. */
  readonly faults: FaultyCryptoki;
  /** What a token in lastmile.yaml needs, apart from its name and PIN. */
  readonly settings;
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-flat-'));
  readonly #file = join(this.#directory, 'device');
  readonly #device: number;

  /**
   * @param label also the serial; at most 15 bytes
   * @throws when there is no C compiler
   */
  constructor(label: string, pin: string) {
    const module = join(this.#directory, 'flat.so');
    compile(module, this.#file);
    this.#device = openSync(this.#file, 'w+');
    writeSync(this.#device, label, OFFSETS.label);
    writeSync(this.#device, pin, OFFSETS.pin);
    // Workers drop to users of their own.
    chmodSync(this.#directory, 0o755);
    chmodSync(this.#file, 0o666);
    this.faults = new FaultyCryptoki(module);
    this.settings = {
      module: this.faults.module,
      profile: 'generic',
      label,
      environment: this.faults.environment,
    };
  }

  /** Lets only this worker's user write the device's files, as the production profile requires. */
  restrictTo({ uid, gid }: { uid: number; gid: number }): void {
    for (const file of [this.#file, this.faults.environment['FAULTY_CONTROL']!]) {
      chownSync(file, uid, gid);
      chmodSync(file, 0o600);
    }
  }

  /** Sets the round trip of `C_GetTokenInfo`, `C_OpenSession` and every call on a session. */
  delay(ms: number): void {
    writeSync(this.#device, Uint32Array.of(1000 * ms), 0, 4, OFFSETS.delayMicros);
  }

  /** The number of such calls by all processes. */
  get calls(): number {
    return this.#read(OFFSETS.calls, 4).readUInt32LE();
  }

  get pin(): string {
    return this.#read(OFFSETS.pin, PIN_BYTES).toString().replaceAll('\0', '');
  }

  [Symbol.dispose](): void {
    this.faults.remove();
    closeSync(this.#device);
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #read(position: number, length: number): Buffer {
    const bytes = Buffer.alloc(length);
    readSync(this.#device, bytes, { position });
    return bytes;
  }
}

function compile(module: string, device: string): void {
  const source = join(import.meta.dirname, 'flat-cryptoki.c');
  const paths = [
    `-DDEVICE="${device}"`,
    `-I${join(import.meta.dirname, '../../../node_modules/pkcs11js/includes')}`,
    `-I${join(process.execPath, '../../include/node')}`,
  ];
  execFileSync('gcc', ['-shared', '-fPIC', '-O1', '-Wall', '-Werror', ...paths, '-o', module, source]);
}
