/** A steady load from a client without retries, which checks every answer without the troubled token. */

import { createPublicKey, type KeyObject, verify } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { type LastmileClient, LastmileError } from '../../../../broker/client/client.ts';
import { isValid } from '../../../../broker/client/verification.ts';

/** The audit log's operations, with the example keys of `lastmile init`. */
export const KEYS = {
  sign: 'payments/jwt',
  encrypt: 'payments/data',
  decrypt: 'payments/data',
  mac: 'payments/webhook',
  'verify-mac': 'payments/webhook',
} as const;
export type Kind = keyof typeof KEYS;
export const KINDS = Object.keys(KEYS) as Kind[];

const IN_TIME = { deadlineMs: 2000 };
const REQUEST_EVERY_MS = 25;
const SAMPLES = 8;

/** A message, with the answers that the tokens gave while both were well. */
interface Sample {
  readonly message: Buffer;
  readonly mac: Uint8Array;
  readonly ciphertext: Uint8Array;
}

export class SteadyLoad {
  sent = 0;
  slowestMs = 0;
  readonly failed: string[] = [];
  readonly wrong: string[] = [];
  readonly #client: LastmileClient;
  readonly kinds: readonly Kind[];
  readonly #samples: readonly Sample[];
  readonly #publicKey: KeyObject;
  readonly #requests: Promise<void>[] = [];
  readonly #encrypted: Omit<Sample, 'mac'>[] = [];

  private constructor(
    client: LastmileClient,
    kinds: readonly Kind[],
    samples: Sample[],
    publicKey: KeyObject,
  ) {
    this.#client = client;
    this.kinds = kinds;
    this.#samples = samples;
    this.#publicKey = publicKey;
  }

  /** Call while both tokens are well. */
  static async prepare(client: LastmileClient, kinds: readonly Kind[]): Promise<SteadyLoad> {
    const samples: Sample[] = [];
    for (let number = 0; number < SAMPLES; number++) {
      const message = Buffer.from(`message ${number}`);
      const { mac } = await client.mac({ key: KEYS.mac, message });
      const { ciphertext } = await client.encrypt({ key: KEYS.encrypt, plaintext: message });
      samples.push({ message, mac, ciphertext });
    }
    const { pem } = await client.getPublicKey({ key: KEYS.sign });
    return new SteadyLoad(client, kinds, samples, createPublicKey(pem));
  }

  /** Does not wait for the answers. Each round has every kind at once, so that several meet the onset of a trouble. */
  async send(requests: number): Promise<void> {
    const { kinds } = this;
    for (let left = requests; left > 0; left -= kinds.length) {
      const round = this.sent / kinds.length;
      const first = round % kinds.length;
      for (const kind of [...kinds.slice(first), ...kinds.slice(0, first)]) {
        this.#requests.push(this.#request(kind, round));
      }
      await pause(REQUEST_EVERY_MS * kinds.length);
    }
  }

  async answered(): Promise<void> {
    await Promise.all(this.#requests);
  }

  /** Decrypts the released ciphertexts. Call once the trouble is over. */
  async checkCiphertexts(): Promise<void> {
    for (const { message, ciphertext } of this.#encrypted) {
      const { plaintext } = await this.#client.decrypt({ key: KEYS.decrypt, ciphertext });
      if (!message.equals(plaintext)) this.wrong.push(`the ciphertext of ${message}`);
    }
  }

  async #request(kind: Kind, round: number): Promise<void> {
    const name = `request ${this.sent++}, ${kind}`;
    const started = performance.now();
    try {
      if (!(await this.#isAnsweredRightly(kind, round))) this.wrong.push(name);
    } catch (error) {
      const why = error instanceof LastmileError ? `${error.reason}: ${error.message}` : String(error);
      this.failed.push(`${name}: ${why}`);
    }
    this.slowestMs = Math.max(this.slowestMs, performance.now() - started);
  }

  async #isAnsweredRightly(kind: Kind, round: number): Promise<boolean> {
    const client = this.#client;
    const key = KEYS[kind];
    const { message, mac, ciphertext } = this.#samples[round % SAMPLES]!;
    switch (kind) {
      case 'sign': {
        const { signature } = await client.sign({ key, algorithm: 'ES256', message }, IN_TIME);
        return verify('sha256', message, { key: this.#publicKey, dsaEncoding: 'ieee-p1363' }, signature);
      }
      case 'encrypt': {
        const encrypted = await client.encrypt({ key, plaintext: message }, IN_TIME);
        this.#encrypted.push({ message, ciphertext: encrypted.ciphertext });
        return true;
      }
      case 'decrypt':
        return message.equals((await client.decrypt({ key, ciphertext }, IN_TIME)).plaintext);
      case 'mac':
        return Buffer.from(mac).equals((await client.mac({ key, message }, IN_TIME)).mac);
      case 'verify-mac': {
        const isForged = round % 3 === 0;
        const claimed = { key, mac, message: isForged ? Buffer.from('forged') : message };
        return (await isValid(client.verifyMac(claimed, IN_TIME))) !== isForged;
      }
    }
  }
}
