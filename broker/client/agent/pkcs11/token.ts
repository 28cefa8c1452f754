/** Keeps the virtual token's objects in line with the workload's keys and the certificate folder. */

import { createPublicKey, type X509Certificate } from 'node:crypto';
import { LastmileError, type PublicKey, type PublicKeyInput, type UsableKey } from '../../client.ts';
import { type Agent, describeError } from '../core/agent.ts';
import type { Attributes } from './attributes.ts';
import { chainOf, readCertificates } from './certificates.ts';
import { fail } from './errors.ts';
import { type KeyVersion, objectsOf, type TokenObject } from './objects.ts';

/** A search reuses a listing of this age, because tools search many times in a row. */
const FRESH_MS = 5000;
/** Lets a rotation proceed while no application searches. */
const REFRESH_MS = 60_000;
const MAX_EARLIER_VERSIONS = 16;
const PARALLEL_LOOKUPS = 16;

export class Token {
  readonly #agent: Agent;
  readonly #folder: string | undefined;
  /** Handles are shared by all connections, so they survive a fork, and are never reused. */
  readonly #handles = new Map<string, number>();
  readonly #objects = new Map<number, TokenObject>();
  /** By `KEY@VERSION`. Also remembers missing versions, because the broker audits each refusal. */
  readonly #earlier = new Map<string, KeyVersion | undefined>();
  readonly #warned = new Set<string>();
  #lastHandle = 0;
  #listed: readonly number[] = [];
  #listedAt = Number.NEGATIVE_INFINITY;
  #refreshing: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(agent: Agent, folder: string | undefined) {
    this.#agent = agent;
    this.#folder = folder;
  }

  object(handle: number): TokenObject | undefined {
    return this.#objects.get(handle);
  }

  async find(matches: (attributes: Attributes) => boolean): Promise<number[]> {
    // `Agent.call` logs the failure of a background refresh, and the next search repeats it.
    this.#timer ??= setInterval(() => this.#refresh().catch(() => undefined), REFRESH_MS).unref();
    if (performance.now() - this.#listedAt > FRESH_MS) await this.#refresh();
    return this.#listed.filter((handle) => matches(this.#objects.get(handle)!.attributes));
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #refresh(): Promise<void> {
    this.#refreshing ??= this.#load().finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  async #load(): Promise<void> {
    const certificates = await this.#certificates();
    const usable = await this.#agent.call('pkcs11: list keys', (client, options) => client.listKeys(options));
    const keys = usable.filter(
      ({ operations }) => operations.includes('sign') || operations.includes('verify'),
    );
    const objects: TokenObject[] = [];
    for (let at = 0; at < keys.length; at += PARALLEL_LOOKUPS) {
      const lookups = keys.slice(at, at + PARALLEL_LOOKUPS).map((key) => this.#objectsOf(key, certificates));
      objects.push(...(await Promise.all(lookups)).flat());
    }
    const listed = new Set<number>();
    for (const object of objects) {
      const handle = this.#handles.get(object.identity) ?? ++this.#lastHandle;
      this.#handles.set(object.identity, handle);
      this.#objects.set(handle, object);
      listed.add(handle);
    }
    // After a rotation, a running application keeps its handle to the version that matches its certificate.
    const names = new Set(keys.map(({ key }) => key));
    for (const [handle, { identity, key }] of this.#objects) {
      if (listed.has(handle) || (key !== undefined && names.has(key.key))) continue;
      this.#objects.delete(handle);
      this.#handles.delete(identity);
    }
    [this.#listed, this.#listedAt] = [[...listed], performance.now()];
  }

  /** An unreadable folder fails the listing, which would otherwise switch to versions that have no certificate. */
  async #certificates(): Promise<X509Certificate[]> {
    if (this.#folder === undefined) return [];
    return readCertificates(this.#folder, (message) => this.#warnOnce(message)).catch((error: unknown) => {
      const problem = `cannot read the certificate folder: ${describeError(error)}`;
      this.#warnOnce(problem);
      fail('DEVICE_ERROR', problem);
    });
  }

  async #objectsOf(
    { key, operations, algorithms }: UsableKey,
    certificates: readonly X509Certificate[],
  ): Promise<TokenObject[]> {
    const hidden = (reason: string): [] => {
      this.#warnOnce(`${key} is not shown: ${reason}`);
      return [];
    };
    if (!algorithms.some(isSupported)) return hidden(`p11-kit cannot carry ${algorithms.join(', ')}`);
    const published = await this.#publicKey({ key });
    const active = keyVersion(published);
    if (published === undefined) return [];
    if (active === undefined)
      return hidden('it has a different key pair on each token; use a replicated key');

    const chain = (one: KeyVersion | undefined): X509Certificate[] =>
      one ? chainOf(one.publicKey, certificates) : [];
    let shown = active;
    if (certificates.length > 0 && chain(active).length === 0) {
      const oldest = Math.max(1, active.version - MAX_EARLIER_VERSIONS);
      for (let version = active.version - 1; version >= oldest && shown === active; version--) {
        const earlier = await this.#earlierVersion(key, version);
        if (earlier !== undefined && chain(earlier).length > 0) shown = earlier;
      }
    }
    if (shown !== active)
      this.#warnOnce(
        `${key} stays at version ${shown.version}: add a certificate for version ${active.version}`,
      );

    const { next } = published;
    const shownChain = chain(shown);
    if (next !== undefined) {
      const isCertified = next.jwks.every(
        (jwk) =>
          (jwk['kty'] === 'RSA' || jwk['kty'] === 'EC') &&
          chainOf(createPublicKey({ key: jwk, format: 'jwk' }), certificates).length > 0,
      );
      // Requesting a version acknowledges it. Unlike `withNext`, it cannot acknowledge one that was not checked.
      if (shownChain.length === 0 || isCertified) await this.#publicKey({ key, version: next.version });
      else this.#warnOnce(`the rotation of ${key} waits: add a certificate for version ${next.version}`);
    }
    return objectsOf(key, operations, shown, shownChain);
  }

  async #earlierVersion(key: string, version: number): Promise<KeyVersion | undefined> {
    const name = `${key}@${version}`;
    if (!this.#earlier.has(name))
      this.#earlier.set(name, keyVersion(await this.#publicKey({ key, version })));
    return this.#earlier.get(name);
  }

  /** Returns undefined if the broker refuses this key or version, so that the other keys are still listed. */
  async #publicKey(input: PublicKeyInput): Promise<PublicKey | undefined> {
    try {
      const label = `pkcs11: read the public key of ${input.key}`;
      return await this.#agent.call(label, (client, options) => client.getPublicKey(input, options));
    } catch (error) {
      const refusals = ['POLICY_DENIED', 'REQUEST_INVALID', 'KEY_UNUSABLE'];
      if (error instanceof LastmileError && refusals.includes(error.reason)) return undefined;
      throw error;
    }
  }

  #warnOnce(message: string): void {
    if (!this.#warned.has(message)) this.#agent.log(`pkcs11: ${message}`);
    this.#warned.add(message);
  }
}

function isSupported(algorithm: string): boolean {
  return /^(ES|RS|PS)\d+$/.test(algorithm);
}

/** Returns undefined unless the version is one RSA or EC key pair. */
function keyVersion(published: PublicKey | undefined): KeyVersion | undefined {
  if (published === undefined || published.otherJwks.length > 0) return undefined;
  const { version, algorithms, pem } = published;
  return algorithms.some(isSupported) ? { version, algorithms, publicKey: createPublicKey(pem) } : undefined;
}
