/** Looks up the versions of encryption keys, so that a command picks a format without first causing an audited refusal. */

import type { LastmileClient } from '../../client/client.ts';
import type { WatchedVersion } from '../../client/key-watch.ts';
import { LastmileError } from '../../client/transport/errors.ts';

/** Two SHA-256 digests and two more bytes (RFC 8017, section 7.1.1). */
const OAEP_OVERHEAD_BYTES = 66;
const SMALLEST_MODULUS_BYTES = 256;
const COMPROMISED_STATES = ['compromised', 'compromised-decrypts'];

/** Asks once for each key. An omitted `version` means the active one. */
export class KeyVersions {
  readonly #client: LastmileClient;
  readonly #byKey = new Map<string, Promise<readonly WatchedVersion[]>>();

  constructor(client: LastmileClient) {
    this.#client = client;
  }

  async isRsa(key: string, version?: number): Promise<boolean> {
    return (await this.#modulusBytes(key, version)) !== undefined;
  }

  async compromised(key: string): Promise<number[]> {
    const versions = await this.#versionsOf(key);
    return versions.filter(({ state }) => COMPROMISED_STATES.includes(state)).map(({ version }) => version);
  }

  /** True if the key is an RSA key, and cannot encrypt this directly. */
  async exceedsRsa(
    { key, version, associatedData }: { key: string; version?: number; associatedData: Uint8Array },
    plaintextBytes: number,
  ): Promise<boolean> {
    if (associatedData.length > 0) return await this.isRsa(key, version);
    const needed = plaintextBytes + OAEP_OVERHEAD_BYTES;
    if (needed <= SMALLEST_MODULUS_BYTES) return false;
    const modulusBytes = await this.#modulusBytes(key, version);
    return modulusBytes !== undefined && needed > modulusBytes;
  }

  async #modulusBytes(key: string, version: number | undefined): Promise<number | undefined> {
    const modulus = (await this.#find(key, version))?.jwks[0]?.['n'];
    return typeof modulus === 'string' ? Buffer.byteLength(modulus, 'base64url') : undefined;
  }

  async #find(key: string, version: number | undefined): Promise<WatchedVersion | undefined> {
    const versions = await this.#versionsOf(key);
    if (version === undefined) return versions.findLast(({ state }) => state === 'active');
    return versions.find((candidate) => candidate.version === version);
  }

  #versionsOf(key: string): Promise<readonly WatchedVersion[]> {
    const asked = this.#byKey.get(key) ?? this.#ask(key);
    this.#byKey.set(key, asked);
    return asked;
  }

  async #ask(key: string): Promise<readonly WatchedVersion[]> {
    try {
      for await (const { keys } of this.#client.watchKeys({ keys: [key], passive: true })) {
        return keys[0]?.versions ?? [];
      }
      return [];
    } catch (error) {
      // The key use that follows reports a malformed name better.
      if (error instanceof LastmileError && error.code === 'INVALID_ARGUMENT') return [];
      // One failure must not fail all later files.
      this.#byKey.delete(key);
      throw error;
    }
  }
}
