import { createPublicKey, verify } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { callsOf, MlDsaCryptoki } from '../../../test/fakes/modules/ml-dsa-cryptoki.ts';
import { ALGORITHMS, ML_DSA, ML_DSA_FACTS, specFor } from '../../algorithms.ts';
import { generic } from '../../profiles/generic.ts';
import { softhsm2 } from '../../profiles/softhsm2.ts';
import type { WorkerFailure } from '../../protocol/worker-frames.ts';
import type { SlotHandle } from '../cryptoki/cryptoki.ts';
import { Administration } from '../objects/administration.ts';
import { TokenObjects } from '../objects/token-objects.ts';
import { openPool } from '../sessions/token-access.ts';
import { RequestDispatcher } from './request-dispatcher.ts';
import { TokenRandom } from './token-random.ts';

const SLOT = Buffer.alloc(8) as unknown as SlotHandle;
const MESSAGE = Buffer.from('what is signed');

function worker() {
  const { cryptoki } = new MlDsaCryptoki();
  const answers: (Buffer | WorkerFailure)[] = [];
  const admission = new RequestDispatcher({
    cryptoki,
    profile: generic,
    pool: openPool(cryptoki, SLOT, generic, {
      sessions: 1,
      maxQueued: 1,
      now: () => 0,
      closeFailed: (error) => {
        throw error;
      },
    }),
    replies: {
      done: (_id, ...parts) => answers.push(Buffer.concat(parts)),
      failed: (_id, failure) => answers.push(failure),
    },
    healthListener: { gone: () => undefined, suspect: () => undefined },
    random: new TokenRandom(cryptoki),
  });
  const sign = (algorithm: (typeof ALGORITHMS)[number]) => {
    admission.sign(1, 1, ALGORITHMS.indexOf(algorithm), Number.POSITIVE_INFINITY, MESSAGE);
    return answers.pop();
  };
  return {
    admission,
    administration: new Administration(new TokenObjects(callsOf(cryptoki), generic)),
    sign,
  };
}

describe.each(ML_DSA)('%s keys in the token worker', (algorithm) => {
  const spec = specFor(algorithm, 0) as Extract<ReturnType<typeof specFor>, { type: 'ml-dsa' }>;
  const object = { ckaId: 'ab'.repeat(16), label: 'k#1', spec, purpose: 'sign' } as const;

  test('generates a key whose signatures OpenSSL verifies', async () => {
    const { admission, administration, sign } = worker();
    const made = await administration.generate(object);
    expect(made).toMatchObject({ spec, usages: ['sign', 'verify'], publicKeyFrom: 'object' });
    const { handle, attributes } = await administration.find({ ckaId: object.ckaId, kind: 'private' });
    expect(attributes).toEqual(made);
    admission.bind(1, { handle, ...attributes });
    const signature = sign(algorithm) as Buffer;
    expect(signature).toHaveLength(ML_DSA_FACTS[spec.set].signatureBytes);
    const publicKey = createPublicKey({ key: Buffer.from(made.publicKey), format: 'der', type: 'spki' });
    expect(publicKey.asymmetricKeyType).toBe(algorithm.toLowerCase());
    expect(verify(null, MESSAGE, publicKey, signature)).toBe(true);
    const other = ML_DSA.find((one) => one !== algorithm)!;
    expect(sign(other)).toMatchObject({
      reason: 'KEY_UNUSABLE',
      message: `${other} with an ${algorithm} key`,
    });
  });

  test('returns OPERATION_UNSUPPORTED if the module cannot generate or wrap the key', async () => {
    const { cryptoki } = new MlDsaCryptoki();
    const without = new Administration(new TokenObjects(callsOf(cryptoki), softhsm2));
    await expect(without.generate(object)).rejects.toThrow(
      expect.objectContaining({ reason: 'OPERATION_UNSUPPORTED', message: `${algorithm} on softhsm2` }),
    );
    const { administration } = worker();
    await expect(administration.replicas.generate(object, [])).rejects.toThrow(
      expect.objectContaining({ reason: 'OPERATION_UNSUPPORTED' }),
    );
  });
});
