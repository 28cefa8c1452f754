/** Gives a site on its own host a clock that the journey moves, without touching the machine's clock. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Site } from '../harness/site.ts';

export const MINUTE = 60;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

const OFFSETS = '/etc/clock.offsets';
/** A stride looks like a hung call to a token worker that is busy, so the token must survive a kill. */
const SOURCES = ['shifted-clock.c', '../../fakes/modules/kill-safe-softhsm.c'];

export class HostClock {
  readonly #file: string;
  #passed = 0n;
  #stepped = 0n;

  private constructor(file: string) {
    this.#file = file;
  }

  static async install(site: Site): Promise<HostClock> {
    if (!site.path(OFFSETS).startsWith('/proc/')) throw new Error('a shifted clock needs Site.onOwnHost');
    const file = site.write(OFFSETS, Buffer.alloc(16), 0o644);
    const sources = SOURCES.map((name) => `'${join(import.meta.dirname, name)}'`);
    await site.run(`umask 022; cc -O2 -shared -fPIC -o /etc/clock.so ${sources.join(' ')} -ldl`);
    site.write('/etc/ld.so.preload', '/etc/clock.so\n', 0o644);
    return new HostClock(file);
  }

  /** Moves the wall clock and the monotonic clock, as the passing of time does. */
  pass(seconds: number): void {
    this.#passed += BigInt(seconds);
    this.#write();
  }

  /** Moves only the wall clock, as NTP or the end of a VM's pause does. */
  step(seconds: number): void {
    this.#stepped += BigInt(seconds);
    this.#write();
  }

  /** Writes in place, because the host's processes have mapped the file. */
  #write(): void {
    writeFileSync(this.#file, BigInt64Array.of(this.#passed, this.#stepped), { flag: 'r+' });
  }
}
