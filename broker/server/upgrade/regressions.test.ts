import { afterEach, beforeEach, expect, it } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { findRegressions, reportToken } from './regressions.ts';

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  for (const key of ['app/a', 'app/b', 'app/c']) await fixture.create(key, 'ES256');
  fixture.token.remove(fixture.catalog.find('app/c', 0)!.objects[0]!.ckaId);
  fixture.token.login();
  await fixture.keys.stopBackground();
});
afterEach(() => fixture.close());

it('counts a key that fails in the new broker and is untested in the old one, unless it fails there too', async () => {
  const unusable = [
    ['app/b#1', 'not found'],
    ['app/c#1', 'not found'],
  ] as const;
  expect(await findRegressions([{ name: 'one', problem: '', unusable }], fixture.keys)).toEqual([
    'app/b#1 on token one: not found',
  ]);
});

it('does not report a token as ready while any version is untested', async () => {
  const { token, keys } = fixture;
  expect(await findRegressions([reportToken(token, keys)], keys)).toEqual([
    'token one: its worker restarted during the self-tests',
  ]);
  await keys.testRemaining(token);
  expect(await findRegressions([reportToken(token, keys)], keys)).toEqual([]);
});
