/** Lets a rotation proceed once a client that pins `key_version` has read the next version. Reading alone holds nothing. */

import type { LastmileClient, WatchedKey } from '../../client.ts';
import { acknowledgeNext, lookUpKey } from '../core/key-lookup.ts';

export class KeyReaders {
  readonly #client: LastmileClient;
  readonly #pinned = new Set<string>();
  readonly #unacknowledged = new Map<string, WatchedKey>();

  constructor(client: LastmileClient) {
    this.#client = client;
  }

  /** @throws LastmileError */
  async read(key: string, signal: AbortSignal | undefined): Promise<WatchedKey> {
    const watched = await lookUpKey(this.#client, key, signal ? { signal } : {});
    this.#unacknowledged.set(key, watched);
    if (this.#pinned.has(key)) await this.notePinned(key);
    return watched;
  }

  async notePinned(key: string): Promise<void> {
    this.#pinned.add(key);
    const watched = this.#unacknowledged.get(key);
    this.#unacknowledged.delete(key);
    if (watched !== undefined) await acknowledgeNext(this.#client, watched, {});
  }
}
