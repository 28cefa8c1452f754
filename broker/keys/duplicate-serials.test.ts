import { expect, it } from 'vitest';
import { KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import { TokenKeys } from './token-keys.ts';

it('does not use a second token with the same serial number', async () => {
  const fixture = new KeyUseFixture(['one']);
  const { id } = await fixture.create('app/k', 'ES256');
  const twin = new FakeToken('twin', { serial: fixture.token.info.serial });
  const said: string[] = [];
  const keys = new TokenKeys({
    tokens: [fixture.token, twin],
    catalog: fixture.catalog,
    audit: fixture.log,
    origin: fixture.log.origin,
    encryptions: fixture.encryptions,
    log: (_level, message) => said.push(message),
    onChange: () => undefined,
  });
  await keys.settled();
  expect(keys.bindings(id).map(({ token }) => token.name)).toEqual(['one']);
  expect(keys.report(twin).unusable.get(id)).toBe(
    'token twin has the serial of token one: they cannot be told apart',
  );
  expect(twin.calls).toEqual([]);
  expect(said).toContain('a token is not used');
  await fixture.close();
});
