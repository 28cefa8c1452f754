import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import type { KeyVersion } from './key-catalog.ts';

let fixture: KeyUseFixture;
let [soft, a, b] = [] as unknown as [FakeToken, FakeToken, FakeToken];
beforeEach(() => {
  fixture = new KeyUseFixture(['soft', 'a', 'b']);
  [soft, a, b] = fixture.tokens as [FakeToken, FakeToken, FakeToken];
  Object.assign(a.info, { custody: 'hardware' });
  Object.assign(b.info, { custody: 'unknown' });
});
afterEach(() => fixture.close());

const names = ({ objects }: KeyVersion) =>
  objects.map(({ tokenSerial }) => fixture.tokenOf(tokenSerial).name);
const create = async (algorithm: string, ...tokens: string[]) =>
  names(await fixture.create('app/k', algorithm, { tokens }));
const rotate = async (...tokens: string[]) =>
  names(await fixture.administration.prepareNext('app/k', tokens));
const override = (token: FakeToken, overrides: object) =>
  Object.assign(token, { settings: { profile: 'generic', overrides } });

it("places and rotates keys by an HSM's profile, although the log names the module as software", async () => {
  Object.assign(a.info, { manufacturer: 'SoftHSM project', model: 'SoftHSM v2' });
  expect(await create('ES256')).toEqual(['a', 'b']);
  expect(await rotate()).toEqual(['a', 'b']);
  const custodies = fixture.log
    .of('key-proof')
    .map(({ detail }) => `${detail?.['token']} ${detail?.['custody']}`);
  expect(custodies).toEqual(['serial-a software', 'serial-b unknown']);
});

describe('a software token alongside an HSM', () => {
  it('gets no new key by default, not even the log key', async () => {
    expect(await create('ES256')).toEqual(['a', 'b']);
    expect(names(await fixture.create('lastmile/log', 'Ed25519'))).toEqual(['a']);
    expect(soft.objects).toEqual([]);
  });

  it.each(['app/k', 'lastmile/log'])(
    'does not create the key %s on the software token just because the HSMs are down or lack the algorithm',
    async (key) => {
      for (const token of [a, b]) token.setState('down');
      await expect(fixture.create(key, 'Ed25519')).rejects.toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
      for (const token of [a, b]) Object.assign(token.info, { algorithms: ['ES256'] });
      await expect(fixture.create(key, 'Ed25519')).rejects.toMatchObject({
        message: expect.stringMatching(
          /soft is a software token.*only if the request names it.*token a .*does not support it/,
        ),
        metadata: {
          remedy: expect.stringContaining(
            `lastmile keys create ${key} --purpose sign --algorithm Ed25519 --token soft`,
          ),
        },
      });
      expect(soft.objects).toEqual([]);
    },
  );

  it('a key created explicitly on both tokens gets its next version only on the HSM', async () => {
    expect(await create('ES256', 'a', 'soft')).toEqual(['a', 'soft']);
    expect(await rotate()).toEqual(['a']);
  });

  it('rotating a key that exists only on the software token creates the new version on that token', async () => {
    await create('ES256', 'soft');
    expect(await rotate()).toEqual(['soft']);
  });

  it("if a software token has replaced a key's HSM, rotation puts the new version on it only with an explicit --token", async () => {
    await create('ES256', 'a');
    a.initialiseAgain('serial-new');
    Object.assign(a.info, { custody: 'software' });
    await a.accept('serial-new');
    await expect(rotate()).rejects.toThrow(/software token has replaced.*keys prepare app\/k --token/);
    expect(await rotate('a')).toEqual(['a']);
  });
});

describe('default token selection', () => {
  it('skips a token that lacks the algorithm', async () => {
    Object.assign(a.info, { algorithms: ['RS256'] });
    expect(await create('ES256')).toEqual(['b']);
  });

  it('skips a token that cannot generate the key type', async () => {
    override(a, { makes: ['rsa'] });
    expect(await create('ES256')).toEqual(['b']);
  });

  it.each([
    ['ES256', ['a']],
    ['Ed25519', ['a', 'b']],
  ])(
    'creates an %s key on the tokens %j when one token can replicate only AES keys',
    async (algorithm, expected) => {
      override(b, { keyWrap: { wraps: ['aes'] } });
      expect(await create(algorithm)).toEqual(expected);
    },
  );

  it('does not replicate a new key to a token that cannot unwrap keys of that type', async () => {
    override(b, { keyWrap: { unwraps: ['aes'] } });
    expect(await create('ES256')).toEqual(['a']);
  });
});
