/** Workloads that use every kind of key continuously, and verifiers that check the results. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { createRemoteJWKSet, errors, jwtVerify } from 'jose';
import type { CallOptions, LastmileClient, Signed } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import type { PythonVerifier } from '../../fakes/key-use/python-verifier.ts';
import { paceLoad } from '../../fakes/runner/property-runs.ts';
import { randomFrom, SEED } from '../../fakes/runner/seed.ts';
import { Answers, isCompromisedRefusal, isSignedBy, MESSAGE } from './answers.ts';
import { type Request, Table } from './table.ts';

const nextRandom = randomFrom(SEED);

export const AUDIENCE = 'https://bank.example';
export const SIGNING = 'payments/jwt';
export const ENCRYPTING = 'payments/data';
export const MAC = 'payments/webhook';
export const MINTING = ['minted/es256', 'minted/rs256', 'minted/ed25519'] as const;

export class Loads {
  readonly table = new Table();
  readonly rows = this.table.rows;
  readonly #answers = new Answers();
  readonly #client: LastmileClient;
  readonly #issuer: string;
  readonly #publicKeys = new Map<number, Promise<KeyObject>>();
  readonly #ciphertexts: Uint8Array[] = [];
  readonly #underWay = new Set<Promise<void>>();
  #isOver = false;

  constructor(client: LastmileClient, issuer: string) {
    this.#client = client;
    this.#issuer = issuer;
  }

  end(): void {
    this.#isOver = true;
  }

  /** Resolves when every load has stopped. @param python an additional JWT verifier */
  async run(python?: PythonVerifier): Promise<void> {
    const client = this.#client;
    const watched = new AbortController();
    const watching = this.#follow(watched.signal);
    const stream = client.signStream();
    // As docs/guides/publish-keys.md advises, trust a withdrawn key for at most `maxAge`.
    const keys = createRemoteJWKSet(new URL(`${this.#issuer}/jwks.json`), {
      cacheMaxAge: 10_000,
      cooldownDuration: 0,
    });
    await Promise.all([
      this.#repeat('signatures, one by one', 8, async (counted) =>
        this.#isSigned(await client.sign(signing(), counted)),
      ),
      this.#repeat('signatures, on a stream', 16, async (counted) =>
        this.#isSigned(await stream.sign(signing(), counted)),
      ),
      ...MINTING.map((key) =>
        this.#repeat(
          `JWTs of ${key}, read by jose`,
          2,
          againIfWithdrawn(async (counted) => {
            const jwt = await this.#mint(key, counted);
            const { payload } = await jwtVerify(jwt, keys, { issuer: this.#issuer, audience: AUDIENCE });
            return payload.aud === AUDIENCE;
          }),
        ),
      ),
      ...MINTING.map(
        (key) =>
          python &&
          this.#repeat(
            `JWTs of ${key}, read by PyJWT`,
            1,
            againIfWithdrawn(async (counted) => {
              const { aud } = await python.verify(await this.#mint(key, counted));
              return aud === AUDIENCE;
            }),
          ),
      ),
      this.#repeat('encryptions, and what was encrypted before', 4, async (counted) => {
        const made = await client.encrypt({ key: ENCRYPTING, plaintext: MESSAGE }, counted);
        this.#ciphertexts.push(this.#answers.keep(ENCRYPTING, 'encrypt', made).ciphertext);
        return this.#isRead(this.#ciphertexts[Math.floor(nextRandom() * this.#ciphertexts.length)]!, counted);
      }),
      this.#repeat(
        'MACs',
        4,
        againIfWithdrawn(async (counted) => {
          const asked = { key: MAC, message: MESSAGE };
          const { mac, version } = this.#answers.keep(MAC, 'mac', await client.mac(asked, counted));
          const verified = await client.verifyMac({ ...asked, version, mac }, counted);
          return this.#answers.keep(MAC, 'verify-mac', verified).valid;
        }),
      ),
    ]);
    stream.end();
    watched.abort();
    await watching;
  }

  /** Watches the key. A rotation waits until a verifying workload has the next version before signing with it. */
  async #follow(signal: AbortSignal): Promise<void> {
    for await (const { keys } of this.#client.watchKeys({ keys: [SIGNING], signal })) {
      for (const { version, jwks } of keys.flatMap(({ versions }) => versions)) {
        const [key] = jwks;
        if (key !== undefined)
          this.#publicKeys.set(version, Promise.resolve(createPublicKey({ key, format: 'jwk' })));
      }
    }
  }

  /**
   * Re-encrypts everything, like an archive migration job. Waits for in-flight requests, which may hold old
   * ciphertexts.
   */
  async reEncryptAll(): Promise<void> {
    await Promise.all(this.#underWay);
    // Ciphertexts created from now on use the active version.
    const left = this.#ciphertexts.keys();
    const move = async (): Promise<void> => {
      for (const at of left)
        await this.table.count('ciphertexts that were encrypted anew', async (counted) => {
          const ciphertext = this.#ciphertexts[at]!;
          const moved = await this.#client.reEncrypt({ key: ENCRYPTING, ciphertext }, counted);
          this.#ciphertexts[at] = this.#answers.keep(ENCRYPTING, 're-encrypt', moved).ciphertext;
          return true;
        });
    };
    await Promise.all(Array.from({ length: 16 }, move));
    await Promise.all(this.#underWay);
  }

  /** Decrypts every ciphertext, of any key version. */
  async readAll(): Promise<void> {
    for (const ciphertext of this.#ciphertexts)
      await this.table.count('all ciphertexts, in the end', (counted) => this.#isRead(ciphertext, counted));
  }

  /** Call after `run`. Checks that every result of every key version is still valid and is in the audit log. */
  async checkAll(admin: ControlClient): Promise<void> {
    await this.readAll();
    await this.#answers.verify(this.table, this.#client, admin);
    await this.#answers.findInLog(this.table, admin);
  }

  async #repeat(item: string, atOnce: number, run: Request): Promise<void> {
    const repeat = async (): Promise<void> => {
      while (!this.#isOver) {
        const request = this.table.count(item, run);
        this.#underWay.add(request);
        await request;
        this.#underWay.delete(request);
        await paceLoad(100);
      }
    };
    await Promise.all(Array.from({ length: atOnce }, repeat));
  }

  async #mint(key: string, counted: CallOptions): Promise<string> {
    const claims = { iss: this.#issuer, aud: AUDIENCE };
    // PyJWT knows Ed25519 only as EdDSA.
    const algorithm = key === 'minted/ed25519' ? 'EdDSA' : '';
    const minted = await this.#client.signJwt({ key, algorithm, claims, lifetimeSeconds: 60 }, counted);
    return this.#answers.keep(key, 'sign-jwt', minted).jwt;
  }

  async #isRead(ciphertext: Uint8Array, counted: CallOptions): Promise<boolean> {
    const opened = await this.#client.decrypt({ key: ENCRYPTING, ciphertext }, counted);
    return MESSAGE.equals(this.#answers.keep(ENCRYPTING, 'decrypt', opened).plaintext);
  }

  async #isSigned(signed: Signed): Promise<boolean> {
    const { version, signature } = this.#answers.keep(SIGNING, 'sign', signed);
    let key = this.#publicKeys.get(version);
    if (key === undefined) {
      key = this.#client
        .getPublicKey({ key: SIGNING, version, passive: true })
        .then(({ pem }) => createPublicKey(pem));
      this.#publicKeys.set(version, key);
    }
    return isSignedBy(await key, MESSAGE, signature);
  }
}

/** Retries once, because a result produced just before its version was compromised is correctly rejected. */
function againIfWithdrawn(run: Request): Request {
  return (counted) =>
    run(counted).catch((error: Error) => {
      const isUnpublished =
        error instanceof errors.JWKSNoMatchingKey || error.message.includes('Unable to find a signing key');
      if (!isUnpublished && !isCompromisedRefusal(error)) throw error;
      counted.onRetry(1, error);
      return run(counted);
    });
}

function signing() {
  return { key: SIGNING, algorithm: 'ES256', message: MESSAGE };
}
