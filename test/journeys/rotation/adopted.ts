/** An adopted AES key, and a record that it encrypted before Lastmile. */

import { createCipheriv, randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import type { Site } from '../harness/site.ts';

const key = 'sdk/adopted';
const TEXT = 'an old record';

export class AdoptedKey {
  readonly #site: Site;
  readonly #migrated: Uint8Array[] = [];
  #record = Buffer.alloc(0);
  #isAdopted = false;

  constructor(site: Site) {
    this.#site = site;
  }

  /** Runs before the broker starts. */
  async putOnTokens() {
    const [secret, iv] = [randomBytes(32), randomBytes(12)];
    const cipher = createCipheriv('aes-256-gcm', secret, iv);
    this.#record = Buffer.concat([iv, cipher.update(TEXT), cipher.final(), cipher.getAuthTag()]);
    for (const token of ['a', 'b'])
      await this.#site.run(`
      SOFTHSM2_CONF=token-${token}/softhsm2.conf pkcs11-tool --module ${MODULE} --token-label ${token} --login --pin "$(cat ${token}.pin)" \
        --write-object ${this.#site.write('old.key', secret)} --type secrkey --key-type AES:32 --label old --id 01 --sensitive --usage-decrypt
      chown -R --reference token-${token} token-${token}`);
  }

  async adopt() {
    if (this.#isAdopted) return;
    this.#isAdopted = true;
    await this.#site
      .as('operator')
      .run(`keys import ${key} --purpose encrypt --algorithm A256GCM --token a --label old --as-is`);
    await this.#site.as('operator').run(`keys bind ${key}@1 --token b --reason journey`);
    await this.rotate();
  }

  async rotate() {
    await this.#site.as('operator').run(`keys rotate ${key} --overlap 0 --reason journey`);
  }

  async read(client: LastmileClient) {
    const { plaintext } = await client.decrypt({ key, ciphertext: this.#record, raw: { version: 1 } });
    expect(Buffer.from(plaintext).toString()).toBe(TEXT);
  }

  /** Migrates the record once more, and decrypts every migrated copy. */
  async migrate(client: LastmileClient) {
    const original = { key, ciphertext: this.#record, raw: { version: 1 } };
    this.#migrated.push((await client.reEncrypt(original)).ciphertext);
    for (const ciphertext of this.#migrated)
      expect(Buffer.from((await client.decrypt({ key, ciphertext })).plaintext).toString()).toBe(TEXT);
  }
}
