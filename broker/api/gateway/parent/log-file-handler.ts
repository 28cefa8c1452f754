/** Serves public tiles, the only work that anonymous clients or a compromised publication gateway can cause. */

import { setTimeout as sleep } from 'node:timers/promises';
import { PUBLIC_LOG_PATH } from '../protocol.ts';
import { ProtocolError } from './listener-process.ts';

/** Resolves to undefined if the file does not exist or the log is not public. */
export type ReadLogFile = (path: string) => Promise<Uint8Array | undefined>;

/** Limits reads to about 500 per second, of at most 8 KiB each. */
const PACE_MS = 2;

/** Each gateway process gets its own instance. */
export class LogFileHandler {
  readonly #read: ReadLogFile | undefined;
  readonly #send: (status: number, content: Uint8Array) => void;
  #isBusy = false;

  constructor(read: ReadLogFile | undefined, send: (status: number, content: Uint8Array) => void) {
    this.#read = read;
    this.#send = send;
  }

  /** Handles a WantLogFile frame. @throws ProtocolError */
  want(path: string): void {
    if (!PUBLIC_LOG_PATH.test(path)) throw new ProtocolError('requested a file that is not public');
    if (this.#isBusy) throw new ProtocolError('requested two audit log files at once');
    this.#isBusy = true;
    void this.#answer(path);
  }

  async #answer(path: string): Promise<void> {
    // A failure is counted as a 503 but not logged, because anonymous clients control how often it happens.
    const [read] = await Promise.allSettled([this.#read?.(path), sleep(PACE_MS)]);
    this.#isBusy = false;
    if (read.status === 'fulfilled' && read.value !== undefined) this.#send(200, read.value);
    else this.#send(read.status === 'fulfilled' ? 404 : 503, new Uint8Array(0));
  }
}
