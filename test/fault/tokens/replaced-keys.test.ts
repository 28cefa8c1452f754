import { afterEach, beforeEach, expect, it } from 'vitest';
import { kindOf } from '../../../broker/keys/expected-attributes.ts';
import type { KeyVersion } from '../../../broker/keys/key-catalog.ts';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { callFor, failureOf } from '../../fakes/key-use/key-use-fixture.ts';
import { ALWAYS } from '../../fakes/modules/faulty-cryptoki.ts';
import { becomes, type FaultyToken, FaultyTokens } from './harness.ts';

/** Keys replaced by a holder of the PIN: the same CKA_ID, label and attributes, but different material. */

let all: FaultyTokens;
beforeEach(async () => {
  all = await FaultyTokens.start({ tokens: ['one'] });
});
afterEach(() => all.close());

async function create(key: string, algorithm: string): Promise<KeyVersion> {
  return await all.administration.create({
    key,
    purpose: '',
    algorithms: [algorithm],
    tokens: ['one'],
    modulusBits: 0,
    verify: '',
  });
}

async function replaceMaterial({ adapter }: FaultyToken, version: KeyVersion): Promise<void> {
  const { ckaId } = version.objects[0]!;
  await adapter.administration.destroy({ ckaId, kind: kindOf(version) });
  const { spec, purpose, id } = version;
  await adapter.administration.generate({ ckaId, label: id, spec, purpose });
}

async function restart({ module, adapter }: FaultyToken): Promise<void> {
  const { loginGeneration } = adapter;
  module.crash('C_GenerateRandom');
  await expect(adapter.random(8, callFor())).rejects.toBeInstanceOf(AdapterError);
  await becomes(adapter, (token) => token.loginGeneration > loginGeneration);
  await all.keys.settled();
}

const choose = async (version: KeyVersion) => all.pool.choose('a', version, callFor());

it.each(['ES256', 'RS256', 'Ed25519', 'HS256', 'A256GCM'])(
  'detects at login that the material of %s keys was replaced on the token, and makes only those keys unusable',
  async (algorithm) => {
    const [token] = all.tokens as [FaultyToken];
    const replaced = [
      await create('app/a', algorithm),
      await create('app/b', algorithm),
      await create('app/c', algorithm),
    ];
    for (const version of replaced) await replaceMaterial(token, version);
    await restart(token);
    const { loginGeneration } = token.adapter;
    // Self-tests are retried after token errors, but a mismatch is final.
    all.keys.retrySelfTests();
    await all.keys.settled();
    for (const { id } of replaced) {
      expect(all.keys.isRefuted(token.adapter, id)).toBe(true);
      expect(all.keys.bindings(id)).toEqual([]);
    }
    expect(await failureOf(choose(replaced[0]!))).toMatchObject({
      reason: 'KEY_UNUSABLE',
      performed: 'no',
    });
    expect((await all.sign()).failure).toBeUndefined();
    expect(token.adapter.loginGeneration).toBe(loginGeneration);
  },
);

it('does not take a key for replaced if its token rejects every ciphertext', async () => {
  const [token] = all.tokens as [FaultyToken];
  const { id } = await create('app/a', 'A256GCM');
  token.module.fail('C_Decrypt', 'CKR_ENCRYPTED_DATA_INVALID', ALWAYS, 'after');
  await restart(token);
  expect(all.keys.bindings(id)).toEqual([]);
  expect(all.keys.isRefuted(token.adapter, id)).toBe(false);
  expect(all.keys.isRefused(token.adapter, id)).toBe(true);
});

it('the self-test of all keys detects replaced key material, and searches the token per object class instead of per key', async () => {
  const [token] = all.tokens as [FaultyToken];
  const { adapter, module } = token;
  const version = await create('app/a', 'ES256');
  for (const key of ['app/b', 'app/c', 'app/d']) await create(key, 'ES256');
  const query = { ckaId: version.objects[0]!.ckaId, kind: 'private', round: 0 } as const;
  const listed = await adapter.administration.bind(2 ** 30, query);
  await replaceMaterial(token, version);
  expect((await adapter.administration.bind(2 ** 30, query)).publicKey).not.toEqual(listed.publicKey);
  const before = module.calls('C_FindObjectsInit');
  await all.keys.selfTestAll(adapter);
  // One more search looks for a certificate of the mismatched key.
  expect(module.calls('C_FindObjectsInit') - before).toBe(4);
  expect([...all.keys.report(adapter).unusable.keys()]).toEqual([version.id]);
});
