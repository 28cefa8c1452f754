/** A Transit client that signs on the socket and encrypts batches on the port. Only its agent restarts. */

import { expect } from 'vitest';
import { freePort } from '../../fakes/network/free-port.ts';
import { Consumer, ENCRYPTION, SIGNING } from './consumer.ts';
import { send } from './http.ts';

export class TransitClient extends Consumer {
  readonly creates = { jwt: SIGNING, data: ENCRYPTION };
  override readonly operations = ['sign', 'verify', 'encrypt', 'decrypt'];
  override readonly page = 'transit';
  override readonly pauseMs = 1500;
  #port: number | undefined;
  #token: string | undefined;

  async start() {
    this.fill['payments'] = this.name;
    this.#port ??= await freePort();
    await this.listen(
      `lastmile-agent transit --as transit --socket ${this.path('agent.sock')} --transit-port ${this.#port}`,
    );
    this.#token ??= this.read('agent.sock.token').trim();
  }

  override async restart() {
    await this.stop();
    await this.start();
  }

  async request(text: string) {
    const input = btoa(text);
    const { signature, key_version: signer } = await this.#post('sign/transit/jwt', { input });
    const plaintexts = [{ plaintext: input }, { plaintext: btoa(`second ${text}`) }];
    const encrypted = await this.#batch('encrypt', plaintexts);
    const readBack = async () => {
      const answers = await Promise.all([
        this.#post('verify/transit/jwt', { input, signature }),
        this.#batch(
          'decrypt',
          encrypted.map(({ ciphertext }) => ({ ciphertext })),
        ),
      ]);
      expect(answers).toMatchObject([{ valid: true }, plaintexts]);
    };
    return { versions: [signer, encrypted[0].key_version], readBack };
  }

  async #batch(operation: string, batch_input: object[]) {
    const url = `http://127.0.0.1:${this.#port}/v1/transit/${operation}/transit/data`;
    const { content } = await send(url, { headers: { 'x-vault-token': this.#token } }, { batch_input });
    return JSON.parse(content).data.batch_results;
  }

  async #post(path: string, body: object) {
    const socketPath = this.path('agent.sock');
    return JSON.parse((await send(`http://localhost/v1/transit/${path}`, { socketPath }, body)).content).data;
  }
}
