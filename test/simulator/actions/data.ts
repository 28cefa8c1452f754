/** A service that produces ciphertexts, MACs and signatures, keeps them, and comes back for them. */

import { generateKeyPairSync } from 'node:crypto';
import type { Host } from '../deployment/host.ts';
import { hasSucceeded, type Item } from '../model/outcome.ts';
import { KEYS } from '../model/terms.ts';
import type { Request, World } from '../world.ts';
import { type Actions, action, type Turn } from './action.ts';

const workload = 'app';
const ML_DSA_APPLICANT = generateKeyPairSync('ml-dsa-87').publicKey.export({ type: 'spki', format: 'der' });
export const APPLICANT = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
  type: 'spki',
  format: 'der',
});

async function issueCertificate({ world, host }: Turn, spki: Buffer): Promise<boolean> {
  const fields = { profile: 'leaf', publicKey: { spki, subject: [{ type: 'CN', value: 'client' }] } };
  return hasSucceeded(
    await world.request(host, { workload, operation: 'sign-certificate', key: KEYS.ca, fields }),
  );
}

const PRODUCTS = {
  encrypt: { key: KEYS.data, fields: (plaintext) => ({ plaintext }), result: 'ciphertext' },
  'generate-data-key': { key: KEYS.data, fields: () => ({ length: 32 }), result: 'wrapped' },
  mac: { key: KEYS.mac, fields: (message) => ({ message, algorithm: 'HS256' }), result: 'mac' },
  sign: { key: KEYS.code, fields: (message) => ({ message, algorithm: 'ES256' }), result: 'signature' },
};

export async function produce(
  world: World,
  host: Host,
  operation: keyof typeof PRODUCTS,
  version = 0,
): Promise<boolean> {
  const { key, fields, result } = PRODUCTS[operation];
  const content = Buffer.from(world.uniqueName('record'));
  const madeBy = await world.request(host, {
    workload,
    operation,
    key,
    fields: { ...fields(content), version },
  });
  const { response } = madeBy;
  if (response === undefined) return false;
  world.model.holdings.keep({
    key,
    version: response.version,
    bytes: response[result],
    content: response.plaintext ?? content,
    madeBy,
  });
  return true;
}

export function readingOf(input: Item): Request {
  const { key, bytes, content: message } = input;
  const requests = {
    [KEYS.data]: { operation: 'decrypt', fields: { ciphertext: bytes } },
    [KEYS.mac]: { operation: 'verify-mac', fields: { message, mac: bytes, algorithm: 'HS256' } },
    [KEYS.code]: { operation: 'verify', fields: { message, signature: bytes, algorithm: 'ES256' } },
  };
  return { workload, key, input, ...requests[key] };
}

export async function read(world: World, host: Host, input: Item): Promise<boolean> {
  return hasSucceeded(await world.request(host, readingOf(input)));
}

/** Reads one item of each key version. */
export async function readEachVersion(
  world: World,
  host: Host,
  isWanted = (_item: Item) => true,
): Promise<boolean> {
  const byVersion = Map.groupBy(
    world.model.holdings.items.filter(isWanted),
    ({ key, version }) => `${key}@${version}`,
  );
  const results = await Promise.all([...byVersion.values()].map(([item]) => read(world, host, item)));
  return results.includes(true);
}

export function isDataKey({ madeBy }: Item): boolean {
  return madeBy.operation === 'generate-data-key' || madeBy.fields.dataKey === true;
}

export async function rewrap(world: World, host: Host, input: Item): Promise<boolean> {
  const { key, content } = input;
  const madeBy = await world.request(host, {
    workload,
    operation: 're-encrypt',
    key,
    input,
    fields: { ciphertext: input.bytes, ...(isDataKey(input) && { dataKey: true }) },
  });
  const { response, refusal } = madeBy;
  if (response !== undefined)
    world.model.holdings.rewrapped(input, {
      key,
      version: response.version,
      bytes: response.ciphertext,
      content,
      madeBy,
    });
  else if (refusal.reason === 'CONNECTION_LOST') world.model.holdings.rewrapped(input, input);
  return response !== undefined;
}

export async function signJwt(world: World, host: Host, version = 0): Promise<boolean> {
  const fields = { claims: Buffer.from('{}'), lifetimeSeconds: 300, version };
  return hasSucceeded(await world.request(host, { workload, operation: 'sign-jwt', key: KEYS.jwt, fields }));
}

export const DATA: Actions = {
  encrypt: action(6, ({ world, host, pick }) => produce(world, host, pick(['encrypt', 'generate-data-key']))),
  read: action(6, ({ world, host }) => readEachVersion(world, host)),

  /** A second machine gets its own copy of a ciphertext. */
  copy: action(2, async ({ world, pick }) => {
    const item = pick(world.model.holdings.of(KEYS.data));
    if (item !== undefined) world.model.holdings.keep({ ...item });
    return item !== undefined;
  }),

  /** A batch job rewraps one copy of each ciphertext that is not under the newest version. */
  rewrap: action(4, async ({ world, host }) => {
    const newest = (await world.versions(host, KEYS.data)).at(-1)?.version;
    let count = 0;
    for (const item of world.model.holdings.of(KEYS.data)) {
      if (item.version === newest || item.isLeftBehind) continue;
      if (await rewrap(world, host, item)) count++;
    }
    return count > 0;
  }),
};

export const SIGNING: Actions = {
  sign: action(3, ({ world, host }) => produce(world, host, 'sign')),
  mac: action(2, ({ world, host }) => produce(world, host, 'mac')),
  'sign-jwt': action(4, ({ world, host }) => signJwt(world, host)),

  /** These workloads have a time window, a rule that comes and goes, and no rule. */
  'sign-as-other': action(5, async ({ world, host, pick }) => {
    const fields = { message: Buffer.from('a build'), algorithm: 'ES256' };
    const request = {
      workload: pick(['office', 'contractor', 'stranger']),
      operation: 'sign',
      key: KEYS.code,
      fields,
    };
    const first = await world.request(host, request);
    // Programs often repeat a denied request.
    return hasSucceeded(first) || hasSucceeded(await world.request(host, request));
  }),

  'issue-certificate': action(2, (turn) => issueCertificate(turn, APPLICANT)),

  'certify-ml-dsa-key': action(0.5, (turn) => issueCertificate(turn, ML_DSA_APPLICANT)),

  /** A verifier fetches the next public key, and confirms that it has distributed it. */
  'fetch-keys': action(2, async ({ world, host }) => {
    const { network } = world.deployment;
    const { response } = await network.call(host, workload, 'KeyUse.GetPublicKey', {
      key: KEYS.code,
      withNext: true,
    });
    if (response?.nextVersion > 0)
      await network.call(host, workload, 'KeyUse.ConfirmKeyVersion', {
        key: KEYS.code,
        version: response.nextVersion,
      });
    return response !== undefined;
  }),
};
