/** A workload that uses its keys in turn at a steady pace, and checks every result. */

import { verify } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { eventually } from '../harness/site.ts';

export interface EstateKey {
  readonly key: string;
  readonly purpose: 'sign' | 'encrypt';
}

/** Each key has its own loop, so a request that waits holds back no other key. */
const PAUSE_MS = 2000;

export class SteadyUse {
  readonly failures: string[] = [];
  /** The version that served each key last. */
  readonly versions = new Map<string, number>();
  readonly #client: LastmileClient;
  readonly #keys: readonly EstateKey[];
  /** These two are by `key@version`. */
  readonly #publicKeys = new Map<string, string>();
  readonly #firstCiphertexts = new Map<string, { key: string; ciphertext: Uint8Array; text: string }>();
  /** The number of each key's last finished use. */
  readonly #finished = new Map<string, number>();
  #uses = 0;
  #loops: Promise<void>[] = [];
  #isRunning = false;

  constructor(client: LastmileClient, keys: readonly EstateKey[]) {
    this.#client = client;
    this.#keys = keys;
  }

  start(): void {
    this.#isRunning = true;
    this.#loops = this.#keys.map(async (key, index) => {
      await delay((PAUSE_MS * index) / this.#keys.length);
      while (this.#isRunning) {
        await this.#use(key);
        await delay(PAUSE_MS);
      }
    });
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }

  /** Resolves once every key has finished a use that began after this call. */
  async round(): Promise<void> {
    const before = this.#uses;
    const isBehind = ({ key }: EstateKey) => (this.#finished.get(key) ?? 0) <= before;
    await eventually(() => expect(this.#keys.filter(isBehind)).toEqual([]));
  }

  /** Uses all keys at once, which spreads the requests over the tokens. */
  async burst(): Promise<void> {
    await Promise.all(this.#keys.map((key) => this.#use(key)));
  }

  /** Decrypts the first ciphertext of every version, and returns their number. */
  async readBack(): Promise<number> {
    const kept = [...this.#firstCiphertexts.values()];
    await Promise.all(kept.map(({ key, ciphertext, text }) => this.#decrypt(key, ciphertext, text)));
    return kept.length;
  }

  async #use({ key, purpose }: EstateKey): Promise<void> {
    const number = ++this.#uses;
    const text = `use ${number}`;
    try {
      const version = purpose === 'sign' ? await this.#sign(key, text) : await this.#encrypt(key, text);
      this.versions.set(key, version);
    } catch (error) {
      this.failures.push(`${new Date().toISOString()} ${purpose} with ${key}: ${error}`);
    }
    this.#finished.set(key, number);
  }

  async #sign(key: string, message: string): Promise<number> {
    const { signature, version } = await this.#client.sign({ key, algorithm: 'ES256', message });
    const id = `${key}@${version}`;
    const pem =
      this.#publicKeys.get(id) ?? (await this.#client.getPublicKey({ key, version, passive: true })).pem;
    this.#publicKeys.set(id, pem);
    const isValid = verify(
      'sha256',
      Buffer.from(message),
      { key: pem, dsaEncoding: 'ieee-p1363' },
      signature,
    );
    if (!isValid) throw new Error(`the signature of ${id} is wrong`);
    return version;
  }

  async #encrypt(key: string, text: string): Promise<number> {
    const { ciphertext, version } = await this.#client.encrypt({ key, plaintext: text });
    await this.#decrypt(key, ciphertext, text);
    const id = `${key}@${version}`;
    if (!this.#firstCiphertexts.has(id)) this.#firstCiphertexts.set(id, { key, ciphertext, text });
    return version;
  }

  async #decrypt(key: string, ciphertext: Uint8Array, text: string): Promise<void> {
    const { plaintext } = await this.#client.decrypt({ key, ciphertext });
    expect(Buffer.from(plaintext).toString()).toBe(text);
  }
}
