/** Measures the broker CPU time that `proof: required` adds to a request, in units of one P-256 verification. */

import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { unaryProof } from '../broker/client/proof/make-proof.ts';
import { codec } from '../broker/proto/codec.ts';
import { signWithKey } from '../broker/proto/key-signature.ts';
import { startInstance } from '../test/fakes/instance/instance.ts';
import {
  operator,
  PAYMENTS,
  rawCall,
  rawClient,
  readProfile,
} from '../test/fakes/instance/instance-clients.ts';
import { cpuMs } from './linux-processes.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';
import { verifyMicros } from './verify-time.ts';

const ROUNDS = 10;
const WARM_UP_ROUNDS = 3;
const CALLS = 1000;
const IN_FLIGHT = 32;
const PATH = '/lastmile.v1.KeyUse/Sign';
const RULES = `
  - { id: plain, workloads: ["${PAYMENTS}"], keys: [bench/plain], operations: [sign] }
  - { id: proven, workloads: ["${PAYMENTS}"], keys: [bench/proven], operations: [sign], proof: required }
`;
const { encode } = codec<object, object>('lastmile.v1.SignRequest');
const message = Buffer.from('a message');
const wrongKey = generateKeyPairSync('ec', { namedCurve: 'P-256' });

export async function proofRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const instance = await startInstance({
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), RULES),
  });
  stack.defer(async () => void (await instance.stop()));
  const admin = stack.use(await operator(instance));
  for (const key of ['bench/plain', 'bench/proven'])
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  const raw = stack.adopt(rawClient(instance, 'payments', 'target'), (client) => client.close());
  const profile = readProfile(instance, 'payments');
  const own = {
    key: createPrivateKey(readFileSync(join(instance.directory, profile.key))),
    htu: profile.brokerId + PATH,
  };
  const plain = encode({ key: 'bench/plain', algorithm: 'ES256', message });
  const proven = encode({ key: 'bench/proven', algorithm: 'ES256', message });
  const send = (proof: string | undefined) =>
    proof === undefined
      ? rawCall(raw, PATH, plain)
      : rawCall(raw, PATH, proven, undefined, { 'lastmile-proof': proof });
  const { nonce } = (await send(unaryProof({ ...own, now: Date.now() }, proven))).metadata;
  const newProof = (): string => unaryProof({ ...own, nonce, now: Date.now() }, proven);
  /** A proof that is valid except that another key signed it. */
  const forged = (): string => {
    const signed = newProof().replace(/\.[^.]*$/, '');
    return `${signed}.${signWithKey(wrongKey.privateKey, Buffer.from(signed)).toString('base64url')}`;
  };
  /**
   * Proofs are generated in advance. A slower client would cause smaller batches, which cost the broker more regardless
   * of proofs.
   */
  const brokerUs = async (proofs: readonly string[]): Promise<number> => {
    const before = cpuMs(instance.pid);
    let left = CALLS;
    await Promise.all(
      Array.from({ length: IN_FLIGHT }, async () => {
        while (left-- > 0) {
          const { code, details } = await send(proofs[left]);
          if (code !== 0) throw new Error(`a signature was refused: ${details}`);
        }
      }),
    );
    return (1000 * (cpuMs(instance.pid) - before)) / CALLS;
  };

  const added: number[] = [];
  const ratios: number[] = [];
  let accepted = 0;
  for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
    signal.throwIfAborted();
    const without = await brokerUs([]);
    const [withProof, answer] = await Promise.all([
      brokerUs(Array.from({ length: CALLS }, newProof)),
      send(forged()),
    ]);
    if (answer.reason !== 'PROOF_INVALID') accepted++;
    if (round < 0) continue;
    added.push(withProof - without);
    ratios.push((withProof - without) / verifyMicros(message));
  }
  return [
    { measure: 'proof_added_us', value: median(added), unit: 'µs' },
    { measure: 'proof_cost_per_verify', value: median(ratios), unit: 'ratio' },
    { measure: 'proof_forged_accepted', value: accepted, unit: '1' },
  ];
}
