/** A network HSM that all brokers share. */

import { hash } from 'node:crypto';
import { FakeToken } from '../../fakes/tokens/fake-token.ts';

/** The content of the file that stands for the vendor's PKCS#11 module. */
export const MODULE = 'a module that nothing loads';

export class Hsm {
  readonly name: string;
  device: FakeToken;
  /** Replaced devices whose backups have not been restored. */
  readonly formerDevices: FakeToken[] = [];
  /** A busy HSM refuses every third operation with CKR_FUNCTION_FAILED. */
  condition: 'working' | 'busy' | 'unreachable' = 'working';
  /** When its last open call ends, on the monotonic clock. */
  busyUntil = 0;
  corruptsNextSignature = false;
  /** Counts the requests to sign by their last 32 bytes, in hex. For ES256, that is the message's digest. */
  readonly signed = new Map<string, number>();
  /** True for a clone that has outlived another HSM, and so may hold the only spare replica of a version. */
  isStandIn = false;
  #devices = 0;
  #busyCalls = 0;

  constructor(name: string) {
    this.name = name;
    this.replace();
  }

  /** Puts an empty device with a new serial number in its place. */
  replace(): void {
    this.#devices++;
    const serial = `${this.name}000${this.#devices}`;
    this.device = new FakeToken(this.name, {
      serial,
      custody: 'hardware',
      moduleSha256: hash('sha256', MODULE),
    });
  }

  get wasReplaced(): boolean {
    return this.#devices > 1;
  }

  refusesCall(): boolean {
    if (this.condition !== 'busy') return false;
    this.#busyCalls++;
    return this.#busyCalls % 3 === 0;
  }
}
