/** Claims and releases keys from a pool, and finds them by the application's ID and label. The broker stores the claims. */

import { createHash } from 'node:crypto';
import { LastmileError, type UsableKey } from '../../client.ts';
import { requestIdFor } from '../../transport/transport.ts';
import type { Agent } from '../core/agent.ts';
import { type AttributeValues, encodeAttributes, type Template } from './attributes.ts';
import { fail, returnValueOf } from './errors.ts';
import type { Handles } from './handles.ts';
import type { KeyRequest } from './key-request.ts';
import { claimedObjects } from './objects.ts';
import { isSupported, keyVersion } from './versions.ts';

const MAX_UNFINISHED = 256;

interface KeyPair {
  readonly publicKey: number;
  readonly privateKey: number;
}

interface Claim {
  readonly key: string;
  readonly version: number;
  readonly names: AttributeValues;
  /** Set once the public key has been read. */
  pair?: KeyPair;
}

export class ClaimedKeys {
  /** Without a pool the agent still shows the workload's claimed keys, but neither claims nor releases. */
  readonly pool: string | undefined;
  readonly #agent: Agent;
  readonly #objects: Handles;
  readonly #claims = new Map<string, Claim>();
  /** A listing that was in flight during a release still has the claim. */
  readonly #released = new Set<string>();
  /** The broker may list such a key as claimed again, when it recovers a lost claim. */
  readonly #spent = new Set<string>();
  /** The idempotency keys of failed claims, so that the application's retry does not give a second key the same ID. */
  readonly #unfinished = new Map<string, Uint8Array>();

  constructor(agent: Agent, objects: Handles) {
    this.pool = agent.settings.text('key-pool')?.replace(/\/$/, '');
    this.#agent = agent;
    this.#objects = objects;
  }

  /** A claim that the listing omits stays: the listing may be older than the claim, or a rule may be missing for now. */
  update(listing: readonly UsableKey[]): void {
    for (const { key, pool, algorithms } of listing) {
      if (pool?.state === 'spent') this.#spent.add(key);
      if (pool?.state === 'claimed') this.#spent.delete(key);
      if (pool?.state === 'claimed' && algorithms.every(isSupported)) this.#add(key, pool.version, pool);
    }
  }

  async find({ matches, matchesName, scope }: Template): Promise<number[]> {
    const handles: number[] = [];
    for (const claim of [...this.#claims.values()]) {
      if (this.#released.has(claim.key) || this.#spent.has(claim.key)) continue;
      if (!matchesName(encodeAttributes(claim.names))) continue;
      try {
        const { privateKey, publicKey } = await this.#pairOf(claim);
        handles.push(privateKey, publicKey);
      } catch (error) {
        // One unusable key fails a search for that key, but not a listing of the others.
        if (scope === 'name' || returnValueOf(error) === 'DEVICE_ERROR') throw error;
      }
    }
    return handles.filter((handle) => {
      const object = this.#objects.get(handle);
      return object !== undefined && matches(object.attributes);
    });
  }

  async claim(wanted: KeyRequest, signal: AbortSignal): Promise<KeyPair> {
    const { pool = fail('TOKEN_WRITE_PROTECTED', 'give --key-pool') } = this;
    const request = JSON.stringify(wanted);
    const requestId = this.#unfinished.get(request) ?? requestIdFor({});
    this.#unfinished.delete(request);
    try {
      const { key, version } = await this.#agent
        .call(
          `pkcs11: claim a key from ${pool}`,
          (client, options) => client.claimKey({ pool, ...wanted }, options),
          {
            signal,
            requestId,
          },
        )
        .catch(failIfEmpty);
      this.#agent.log(`pkcs11: claimed ${key} with the ID ${wanted.id.toString('hex') || '(none)'}`);
      return await this.#pairOf(this.#add(key, version, wanted));
    } catch (error) {
      // A refusal says nothing about an earlier attempt, or about a claim whose public key could not be read.
      const mayBeClaimed = returnValueOf(error) !== 'DEVICE_MEMORY';
      if (mayBeClaimed && this.#unfinished.size < MAX_UNFINISHED) this.#unfinished.set(request, requestId);
      throw error;
    }
  }

  /**
   * Only the private key's destruction releases the claim: an application may discard the public object and keep
   * signing. Searches then find neither half, but the public key's handle stays valid until it is destroyed too.
   */
  async destroy(handle: number, signal: AbortSignal): Promise<void> {
    const claim = [...this.#claims.values()].find(
      ({ pair }) => pair?.privateKey === handle || pair?.publicKey === handle,
    );
    if (claim === undefined) fail('ACTION_PROHIBITED', 'only a key from a pool can be destroyed');
    const { key, pair } = claim;
    if (handle === pair?.privateKey) {
      await this.#agent.call(
        `pkcs11: release ${key}`,
        (client, options) => client.releaseKey({ key }, options),
        {
          signal,
        },
      );
      this.#released.add(key);
      this.#agent.log(`pkcs11: released ${key}`);
    }
    this.#objects.remove(handle);
  }

  #add(key: string, version: number, { id, label }: { id: Uint8Array; label: Uint8Array }): Claim {
    // Applications pair the two halves by ID, so a key never has an empty one.
    const ID = id.length > 0 ? Buffer.from(id) : createHash('sha256').update(key).digest().subarray(0, 20);
    const claim = this.#claims.get(key) ?? { key, version, names: { ID, LABEL: Buffer.from(label) } };
    this.#claims.set(key, claim);
    return claim;
  }

  async #pairOf(claim: Claim): Promise<KeyPair> {
    if (claim.pair !== undefined) return claim.pair;
    const { key, version, names } = claim;
    const published = await this.#agent.call(`pkcs11: read the public key of ${key}`, (client, options) =>
      client.getPublicKey({ key, version, all: true, passive: true }, options),
    );
    const found = keyVersion(published);
    if (found === undefined) {
      fail(
        'GENERAL_ERROR',
        `${key} has a different key pair on each token; fill the pool with replicated keys`,
      );
    }
    const { privateKey, publicKey } = claimedObjects(key, found, names);
    // A concurrent search may have registered the objects, and the application may have destroyed one since.
    claim.pair ??= {
      privateKey: this.#objects.register(privateKey),
      publicKey: this.#objects.register(publicKey),
    };
    return claim.pair;
  }
}

/** CKR_DEVICE_MEMORY is what a full HSM returns. */
function failIfEmpty(error: unknown): never {
  if (error instanceof LastmileError && error.reason === 'KEY_UNUSABLE') {
    fail('DEVICE_MEMORY', 'the pool has no unused key of this type; ask an operator to fill it');
  }
  throw error;
}
