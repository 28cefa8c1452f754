/** Runs the broker's and the client's encryption code on an in-memory token that holds the vectors' keys. */

import { createPrivateKey } from 'node:crypto';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { Parameters } from '../../../broker/client/agent/transit/parameters.ts';
import { ByteSource } from '../../../broker/client/envelope/byte-source.ts';
import { assertAccepted, openEnvelope, readHeader } from '../../../broker/client/envelope/envelope.ts';
import { EnvelopeError } from '../../../broker/client/envelope/frames.ts';
import { recoverRequest } from '../../../broker/client/escrow.ts';
import { parseCiphertext } from '../../../broker/keys/ciphertext.ts';
import { MemoryLimits } from '../../../broker/keyuse/enforcement/rate-limits/memory-limits.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import { API, callerOf, callFor, KeyUseFixture, policyOf } from '../../fakes/key-use/key-use-fixture.ts';
import { fromHex, inputOf, type Vector, type VectorKey } from './vectors.ts';

export const AES = 'vectors/aes';
/** It has the same material as `AES`, so only the authenticated header tells their ciphertexts apart. */
export const TWIN = 'vectors/aez';
export const RSA = 'vectors/rsa';
export const LIMITED = 'vectors/limited';

const POLICY = JSON.stringify({
  version: 1,
  keys: [{ id: 'limited', keys: [LIMITED], maxDecryptions: 100 }],
  rules: [
    {
      id: 'vectors',
      workloads: [API],
      keys: ['vectors/**'],
      operations: ['encrypt', 'decrypt', 're-encrypt'],
      limits: [{ max: 1000, per: '1h', by: 'rule' }],
    },
  ],
});

type Context = Vector['context'];

export const sourceOf = (bytes: Uint8Array): ByteSource => new ByteSource(Readable.from([bytes]));

export class Product implements AsyncDisposable {
  readonly fixture = new KeyUseFixture(['one'], (store) => ({
    limits: new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 }),
  }));

  static async withKeys(keys: readonly VectorKey[]): Promise<Product> {
    const product = new Product();
    const { fixture } = product;
    fixture.policy = policyOf(POLICY);
    for (const { name, algorithm, key } of keys) {
      const material =
        algorithm === 'A256GCM'
          ? fromHex(key)
          : createPrivateKey({ key: fromHex(key), format: 'der', type: 'pkcs8' });
      fixture.token.makeMaterial = () => material;
      const modulusBits = algorithm === 'A256GCM' ? 0 : 2048;
      const defaults = { purpose: '', tokens: [], verify: '' };
      await fixture.administration.create({ ...defaults, key: name, algorithms: [algorithm], modulusBits });
    }
    return product;
  }

  async encrypt(key: string, plaintext: Uint8Array, associatedData: Uint8Array, context?: Context) {
    const request = { key, version: 0, algorithm: '', plaintext, associatedData };
    const { ciphertext } = await this.fixture.keyUse.encryption.encrypt(callerOf(), callFor(), {
      ...request,
      encryptionContext: context ?? {},
    });
    return Buffer.from(ciphertext);
  }

  async decrypt(ciphertext: Uint8Array, associatedData: Uint8Array, context: Context): Promise<Uint8Array> {
    const key = parseCiphertext(ciphertext)?.key ?? AES;
    const request = { key, ciphertext, associatedData, encryptionContext: context ?? {} };
    return (await this.fixture.keyUse.encryption.decrypt(callerOf(), callFor(), request)).plaintext;
  }

  async open(vector: Vector): Promise<Uint8Array> {
    const { format, context, passcode = '' } = vector;
    const input = inputOf(vector);
    const associatedData = fromHex(vector.associatedData);
    if (format === 'direct') return await this.decrypt(input, associatedData, context);
    if (format === 'transit') {
      const parameters = new Parameters({ ciphertext: input.toString() }, ['ciphertext']);
      return await this.decrypt(parameters.versioned('ciphertext').bytes, associatedData, context);
    }
    if (format === 'recovery-record') {
      const request = await recoverRequest({ key: LIMITED, record: input, passcode });
      return await this.decrypt(request.ciphertext, request.associatedData, context);
    }
    const source = sourceOf(input);
    const header = await readHeader(source);
    if (header === undefined) throw new EnvelopeError('not an envelope');
    assertAccepted(header, { allowAesEnvelopeV3: vector.refuseAesEnvelopeV3 !== true });
    const unwrap = (wrapped: Uint8Array, callers: Uint8Array) => this.decrypt(wrapped, callers, context);
    return await buffer(openEnvelope(header, associatedData, source, unwrap));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.fixture.close();
  }
}
