/** Detects that a module has reconnected to its device, after which an old handle may name another key. */

import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CkrError, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { Turns } from '../cryptoki/turns.ts';
import type { WorkerSession } from './worker-session.ts';

const SESSION_ENDED = /^CKR_(SESSION_HANDLE_INVALID|SESSION_CLOSED|DEVICE_REMOVED|TOKEN_NOT_PRESENT)$/;

export function isSessionEnded(error: unknown): boolean {
  return error instanceof CkrError && SESSION_ENDED.test(error.name);
}

interface ConnectionParts {
  readonly cryptoki: Pick<AsyncCryptoki, 'sessionState'>;
  /** Stays open, because closing a token's last session logs out. */
  readonly anchor: SessionHandle;
  openAnchor(): Promise<SessionHandle>;
  discardIdle(): void;
}

/**
 * A reconnect ends every session. So an old session fails instead of using a wrong key, and a new session belongs to
 * the old connection only if the anchor session still exists after it was opened.
 */
export class Connection {
  /** Grows with each sign of a reconnect. A handle is valid only in the epoch in which its search began. */
  epoch = 0;
  readonly #parts: ConnectionParts;
  readonly #checks = new Turns();
  #anchor: SessionHandle | undefined;
  /** A check that has not started, and so also covers the sessions that open meanwhile. */
  #nextCheck: Promise<void> | undefined;

  constructor(parts: ConnectionParts) {
    this.#parts = parts;
    this.#anchor = parts.anchor;
  }

  /** Call after opening a session, and before using an earlier handle on it. */
  check(opened: SessionHandle): Promise<void> {
    // A module that numbers its sessions afresh would make the anchor look alive.
    if (this.#anchor?.equals(opened)) this.#anchor = undefined;
    this.#nextCheck ??= this.#checks.run(async () => {
      this.#nextCheck = undefined;
      await this.#checkAnchor();
      if (this.#anchor !== undefined) return;
      this.#ended();
      this.#anchor = await this.#parts.openAnchor();
      // Nothing watched the connection while there was no anchor.
      this.epoch += 1;
    });
    return this.#nextCheck;
  }

  /** Checks a pool session on its first use. */
  async admit(session: WorkerSession): Promise<void> {
    if (session.epoch === undefined) await this.check(session.handle);
    session.epoch = this.epoch;
  }

  /** Sessions that fail together count as one reconnect. */
  failed(session: WorkerSession, error: unknown): void {
    if (!isSessionEnded(error)) return;
    if (session.epoch === this.epoch) this.#ended();
  }

  async #checkAnchor(): Promise<void> {
    if (this.#anchor === undefined) return;
    try {
      await this.#parts.cryptoki.sessionState(this.#anchor);
    } catch (error) {
      // Any other failure leaves the question open, so the handles are dropped too.
      this.epoch += 1;
      if (isSessionEnded(error)) this.#anchor = undefined;
    }
  }

  #ended(): void {
    this.epoch += 1;
    this.#parts.discardIdle();
  }
}

type Search = (session: SessionHandle) => Promise<ObjectHandle>;

/** The handle of a bound key, which is looked up again once after each reconnect. */
export class KeyLocation {
  handle: ObjectHandle;
  readonly #connection: Connection;
  readonly #search: Search;
  #epoch: number;
  #searching: Promise<void> | undefined;

  constructor(connection: Connection, epoch: number, handle: ObjectHandle, search: Search) {
    this.handle = handle;
    this.#connection = connection;
    this.#epoch = epoch;
    this.#search = search;
  }

  get isCurrent(): boolean {
    return this.#epoch === this.#connection.epoch;
  }

  /** `session` must have passed `Connection.check`. Concurrent callers share one search. */
  async current(session: SessionHandle): Promise<ObjectHandle> {
    while (!this.isCurrent) {
      if (this.#searching !== undefined) {
        // Another request's search may fail because of its own session, so this one then searches itself.
        await Promise.allSettled([this.#searching]);
        continue;
      }
      this.#searching = this.#searchAgain(session).finally(() => {
        this.#searching = undefined;
      });
      await this.#searching;
    }
    return this.handle;
  }

  async #searchAgain(session: SessionHandle): Promise<void> {
    const { epoch } = this.#connection;
    this.handle = await this.#search(session);
    this.#epoch = epoch;
  }
}
