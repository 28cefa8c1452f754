import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import { KeyAdministration } from './key-administration.ts';
import type { KeyVersion } from './key-catalog.ts';
import { Regions } from './regions/regions.ts';
import { defaultTokens } from './tokens-for-key.ts';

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
      await expect(fixture.create(key, 'Ed25519', { tokens: [] })).rejects.toMatchObject({
        reason: 'TOKEN_UNREACHABLE',
      });
      for (const token of [a, b]) Object.assign(token.info, { algorithms: ['ES256'] });
      await expect(fixture.create(key, 'Ed25519', { tokens: [] })).rejects.toMatchObject({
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
    ['A256GCM', ['a', 'b']],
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

describe.each(['Ed25519', 'ML-DSA-65'])('%s, which cannot be replicated', (algorithm) => {
  const switchTo = async (next: string) =>
    names(await fixture.administration.prepareNext('app/k', [], { algorithm: next }));

  it('goes on one token, and stays there', async () => {
    expect(await create(algorithm)).toEqual(['a']);
    expect(fixture.administration.checkNext('app/k', {}, { spread: true }).holders).toEqual([a]);
  });

  it('stays on several tokens that were named, also under another such algorithm', async () => {
    expect(await create(algorithm, 'a', 'b')).toEqual(['a', 'b']);
    expect(fixture.administration.checkNext('app/k').holders).toEqual([a, b]);
    expect(await switchTo('ML-DSA-44')).toEqual(['a', 'b']);
  });

  it('gets one of the tokens of a replicated key that switches to it', async () => {
    await create('ES256');
    Object.assign(a.info, { algorithms: ['ES256'] });
    expect(await switchTo(algorithm)).toEqual(['b']);
  });

  it('avoids a token that is down', async () => {
    a.setState('down');
    expect(await create(algorithm)).toEqual(['b']);
  });

  it('avoids a frozen token', async () => {
    const { catalog, keys, encryptions } = fixture;
    const freezes = { isFrozen: (_kind: string, name: string) => name === 'a' };
    const none = undefined;
    const administration = new KeyAdministration(
      catalog,
      keys,
      encryptions,
      'lastmile/log',
      none,
      none,
      none,
      none,
      freezes,
    );
    const options = { key: 'app/k', purpose: '', algorithms: [algorithm], verify: '', modulusBits: 0 };
    expect(names(await administration.create({ ...options, tokens: [] }))).toEqual(['b']);
  });

  it('prefers the token that most members reach, and then one in its own region', async () => {
    const request = await fixture.create('app/k', algorithm, { tokens: [] });
    const chosen = (peersWith: (token: object) => number) =>
      defaultTokens(request, fixture.keys, { isFrozen: () => false, peersWith });
    expect(chosen((token) => Number(token === b))).toEqual(['b']);
    Object.assign(b, { region: 'eu' });
    fixture.keys.regions = new Regions('eu');
    expect(chosen(() => 0)).toEqual(['b']);
    expect(chosen((token) => Number(token === a))).toEqual(['a']);
  });
});

it('keeps one token when a key switches to a type that its tokens cannot wrap', async () => {
  await create('ES256');
  override(b, { keyWrap: { wraps: ['ec'] } });
  const { holders } = fixture.administration.checkNext('app/k', { algorithm: 'RS256' });
  expect(holders).toEqual([a]);
});
