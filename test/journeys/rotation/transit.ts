/** A Transit client that signs and encrypts. It has no state, so its restart is that of its agent. */

import { expect } from 'vitest';
import { Consumer, ENCRYPTION, SIGNING } from './consumer.ts';
import { send } from './http.ts';

export class TransitClient extends Consumer {
  readonly creates = { jwt: SIGNING, data: ENCRYPTION };
  override readonly operations = ['sign', 'verify', 'encrypt', 'decrypt'];
  override readonly page = 'transit';
  override readonly pauseMs = 1500;

  async start() {
    this.fill['payments'] = this.name;
    await this.listen(`lastmile-agent transit --as transit --socket ${this.path('agent.sock')}`);
  }

  override async restart() {
    await this.stop();
    await this.start();
  }

  async request(text: string) {
    const input = btoa(text);
    const { signature, key_version: signer } = await this.#post('sign/transit/jwt', { input });
    const { ciphertext, key_version } = await this.#post('encrypt/transit/data', { plaintext: input });
    const readBack = async () => {
      const answers = await Promise.all([
        this.#post('verify/transit/jwt', { input, signature }),
        this.#post('decrypt/transit/data', { ciphertext }),
      ]);
      expect(answers).toMatchObject([{ valid: true }, { plaintext: input }]);
    };
    return { versions: [signer, key_version], readBack };
  }

  async #post(path: string, body: object) {
    const socketPath = this.path('agent.sock');
    return JSON.parse((await send(`http://localhost/v1/transit/${path}`, { socketPath }, body)).content).data;
  }
}
