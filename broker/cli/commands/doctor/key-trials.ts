/** Tests one key on a token worker, with the checks and self-tests that the broker applies to its own keys. */

import { hash, randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import {
  AdapterError,
  isServing,
  type ObjectAttributes,
  type TokenAdapter,
} from '../../../../hsm-adapters/adapter.ts';
import {
  ALGORITHMS,
  type Algorithm,
  isSignatureAlgorithm,
  purposeOf,
  specFor,
} from '../../../../hsm-adapters/algorithms.ts';
import { excessUsages } from '../../../../hsm-adapters/usages.ts';
import { verifySignatureSync } from '../../../common/crypto/signature-verifier.ts';
import { FACTS } from '../../../keys/algorithms.ts';
import { examineObject } from '../../../keys/examine-object.ts';
import { exposesWrappedKeys, narrowingHint, readAttributes } from '../../../keys/existing-object.ts';
import { attributeProblem } from '../../../keys/expected-attributes.ts';
import type { KeyVersion, TokenObject } from '../../../keys/key-catalog.ts';
import { createSelfTestValue, SELF_TEST_TIMEOUT_MS, testOperation } from '../../../keys/key-self-test.ts';
import type { Binding } from '../../../keys/token-keys.ts';
import type { DoctorLoad, ExistingKeyName } from '../../shared/doctor-report.ts';

/** A key as the catalog would hold it, for one algorithm. */
export interface KeyTrial {
  readonly algorithm: Algorithm;
  readonly version: KeyVersion;
  readonly object: TokenObject;
}

/** A key makes only a few encryptions here, so they are not counted. */
const SELF_TEST = {
  origin: 'lastmile-doctor',
  encryptions: { take: async () => undefined },
  log: () => undefined,
};

/** @throws AdapterError unless exactly one private or secret key has this name */
export async function findNamedKey(token: TokenAdapter, name: ExistingKeyName): Promise<ObjectAttributes> {
  try {
    return await readAttributes(token, { ...name, kind: 'private' });
  } catch (error) {
    if (!(error instanceof AdapterError) || error.reason !== 'KEY_MISSING_ON_TOKEN') throw error;
    return await readAttributes(token, { ...name, kind: 'secret' });
  }
}

/** Returns the algorithms that an existing key's type and usage flags allow. */
export function algorithmsOfKey({ spec, usages }: ObjectAttributes): readonly Algorithm[] {
  return ALGORITHMS.filter((algorithm) => {
    if (!usages.includes(purposeOf(algorithm) === 'encrypt' ? 'decrypt' : 'sign')) return false;
    return isDeepStrictEqual(specFor(algorithm, spec.type === 'rsa' ? spec.modulusBits : 0), { ...spec });
  });
}

/** The attributes of an existing key prevent its import, which says nothing about the token. */
export class ImportRefusedError extends Error {}

/** Accepts a key as `keys create` or `keys import --as-is` does. @throws Error if they would refuse it */
export async function adoptKey(
  token: TokenAdapter,
  attributes: ObjectAttributes,
  algorithm: Algorithm,
  provenance: 'created' | 'bound',
): Promise<KeyTrial> {
  const purpose = purposeOf(algorithm);
  const isAsIs = provenance === 'bound' && !exposesWrappedKeys(attributes, purpose);
  const version: KeyVersion = {
    name: 'lastmile/doctor',
    version: 1,
    id: 'lastmile/doctor#1',
    purpose,
    algorithms: [algorithm],
    spec: attributes.spec,
    state: 'active',
    stateSince: '',
    compromisedAt: '',
    createdAt: '',
    provenance,
    verify: 'always',
    decryptOnly: provenance === 'bound',
    rawSigning: false,
    extraUsages: isAsIs ? excessUsages(attributes, purpose) : [],
    madeWith: 1,
    objects: [],
    takenOff: [],
  };
  const problem = attributeProblem(version, attributes);
  if (problem !== undefined && provenance === 'bound') {
    const hint = narrowingHint(provenance, attributes, purpose);
    throw new ImportRefusedError(`\`keys import\` refuses CKA_ID ${attributes.ckaId}: ${problem}${hint}`);
  }
  if (problem !== undefined) throw new Error(problem);
  const object = {
    tokenSerial: token.info?.serial ?? '',
    ckaId: attributes.ckaId,
    publicKey: attributes.publicKey,
    proof: await createSelfTestValue(version, token, attributes, SELF_TEST.encryptions),
  };
  return { algorithm, object, version: { ...version, objects: [object] } };
}

/** Finds the key and self-tests it, as the broker does after each login. @throws Error with the finding */
export async function findAndUse(
  token: TokenAdapter,
  { algorithm, version, object }: KeyTrial,
): Promise<Binding> {
  const examined = await examineObject(token, version, object, SELF_TEST);
  if (examined.finding !== undefined) throw new Error(examined.finding);
  const binding = { token, ...examined.bound };
  if (algorithm !== 'A256GCM' || version.decryptOnly) return binding;
  // The self-test of an AES key only decrypts.
  const finding = await testOperation(binding, { version, algorithm, call: 'encrypt' }, SELF_TEST);
  if (finding !== undefined) throw new Error(finding);
  return binding;
}

/** Keeps `sessions` operations in flight for `measureMs`, and checks every result. */
export async function measureLoad(
  binding: Binding,
  trial: KeyTrial,
  sessions: number,
  measureMs: number,
  interrupted: AbortSignal,
): Promise<DoctorLoad> {
  const times: number[] = [];
  const checks: (() => boolean)[] = [];
  const start = performance.now();
  const isOver = (): boolean => {
    if (interrupted.aborted || !isServing(binding.token)) return true;
    return performance.now() - start >= measureMs;
  };
  const repeat = async (): Promise<void> => {
    do {
      const from = performance.now();
      const check = await operate(binding, trial).catch(() => undefined);
      times.push(performance.now() - from);
      if (check !== undefined) checks.push(check);
    } while (!isOver());
  };
  await Promise.all(Array.from({ length: sessions }, repeat));
  const rate = (checks.length * 1000) / (performance.now() - start);
  times.sort((a, b) => a - b);
  const percentile = (share: number) => hundredths(times[Math.floor(times.length * share)] ?? 0);
  return {
    algorithm: trial.algorithm,
    sessions,
    // A smart card may take seconds for one signature.
    perSecond: rate < 1 ? hundredths(rate) : Math.round(rate),
    p50Ms: percentile(0.5),
    p99Ms: percentile(0.99),
    wrong: checks.filter((isRight) => !isRight()).length,
    failed: times.length - checks.length,
  };
}

/** Returns a check of the result. Signatures are verified later, so that this process does not limit the rate. */
async function operate(binding: Binding, { algorithm, version, object }: KeyTrial): Promise<() => boolean> {
  if (!isSignatureAlgorithm(algorithm)) {
    const call = version.purpose === 'mac' ? 'mac' : 'decrypt';
    const finding = await testOperation(binding, { version, algorithm, call }, SELF_TEST);
    return () => finding === undefined;
  }
  const message = randomBytes(32);
  const digest = binding.permitted?.[algorithm] === 'message' ? undefined : FACTS[algorithm].hash;
  const data = digest === undefined ? message : hash(digest, message, 'buffer');
  const deadline = performance.now() + SELF_TEST_TIMEOUT_MS;
  const signature = await binding.token.sign({ object: binding.object, algorithm, data }, { deadline });
  const { publicKey } = object;
  return () => verifySignatureSync({ algorithm, publicKey, content: 'message', data: message, signature });
}

function hundredths(value: number): number {
  return Math.round(value * 100) / 100;
}
