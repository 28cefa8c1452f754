/** The broker's side of the public tiles: all that strangers, or a publication gateway that they took over, can have it do. */

import { setTimeout as sleep } from 'node:timers/promises';
import { PUBLIC_LOG_PATH } from '../protocol.ts';
import { ProtocolError } from './listener-process.ts';

/** Undefined: there is no such file, or the log is not public. */
export type ReadLogFile = (path: string) => Promise<Uint8Array | undefined>;

/** About 500 reads of 8 KiB a second at most. */
const PACE_MS = 2;

/** For one process. */
export class LogFileInlet {
  readonly #read: ReadLogFile | undefined;
  readonly #send: (status: number, content: Uint8Array) => void;
  #isBusy = false;

  constructor(read: ReadLogFile | undefined, send: (status: number, content: Uint8Array) => void) {
    this.#read = read;
    this.#send = send;
  }

  /** A WantLogFile frame. @throws ProtocolError */
  want(path: string): void {
    if (!PUBLIC_LOG_PATH.test(path)) throw new ProtocolError('asked for what is not public');
    if (this.#isBusy) throw new ProtocolError('asked for two files of the log at once');
    this.#isBusy = true;
    void this.#answer(path);
  }

  async #answer(path: string): Promise<void> {
    // A failure is counted as a 503 and not logged: strangers choose how often it happens.
    const [read] = await Promise.allSettled([this.#read?.(path), sleep(PACE_MS)]);
    this.#isBusy = false;
    if (read.status === 'fulfilled' && read.value !== undefined) this.#send(200, read.value);
    else this.#send(read.status === 'fulfilled' ? 404 : 503, new Uint8Array(0));
  }
}
