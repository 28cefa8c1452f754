/** Gives a site on its own host an audit disk that the journey can slow down. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Site } from '../harness/site.ts';

const DELAY = '/etc/disk.delay';
const PRELOADED = '/etc/ld.so.preload';

export class SlowDisk {
  readonly #file: string;

  private constructor(file: string) {
    this.#file = file;
  }

  /** Affects only the processes that start afterwards. */
  static async install(site: Site): Promise<SlowDisk> {
    if (!site.path(DELAY).startsWith('/proc/')) throw new Error('a slow disk needs Site.onOwnHost');
    const file = site.write(DELAY, Buffer.alloc(4), 0o644);
    const source = join(import.meta.dirname, 'slow-disk.c');
    await site.run(`umask 022; cc -O2 -shared -fPIC -o /etc/disk.so '${source}' -ldl`);
    site.write(PRELOADED, `${site.read(PRELOADED)}/etc/disk.so\n`, 0o644);
    return new SlowDisk(file);
  }

  /** Writes in place, because the host's processes have mapped the file. */
  delayWrites(ms: number): void {
    writeFileSync(this.#file, Uint32Array.of(ms), { flag: 'r+' });
  }
}
