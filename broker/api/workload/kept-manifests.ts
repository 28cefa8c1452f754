/** Keeps the checksum lists of recent signatures in memory, so that a request can name its list by the SHA-256. */

import { hash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { MAX_MANIFEST_BYTES } from '../../approvals/request/manifest.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';

/** No list is this short. */
const SHA256_BYTES = 32;
const MAX_LISTS = 32;

/** Each workload finds only its own lists. */
export class KeptManifests {
  readonly #lists = new LRUCache<string, Buffer>({ max: MAX_LISTS });

  /** Returns the list that a request's `manifest` holds or names. @throws Failure if it names an unknown one */
  resolve(caller: Caller, manifest: Buffer): Buffer {
    if (manifest.length !== SHA256_BYTES) return manifest;
    const list = this.#lists.get(nameOf(caller, manifest.toString('hex')));
    if (list !== undefined) return list;
    throw new Failure('REQUEST_INVALID', 'this broker has no list with that digest: send the whole list');
  }

  /** Call it after the signature, so that a denied caller evicts nothing. Returns true if a digest now names the list. */
  keep(caller: Caller, manifest: Buffer): boolean {
    if (manifest.length === SHA256_BYTES) return true;
    if (manifest.length === 0 || manifest.length > MAX_MANIFEST_BYTES) return false;
    const name = nameOf(caller, hash('sha256', manifest));
    // The request's bytes are a view of a larger frame.
    if (this.#lists.get(name) === undefined) this.#lists.set(name, Buffer.from(manifest));
    return true;
  }
}

function nameOf({ identity }: Caller, sha256: string): string {
  return `${sha256} ${identity.spiffeId.id}`;
}
