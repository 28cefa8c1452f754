import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import type { KeyVersion } from '../../../broker/keys/key-catalog.ts';
import { failureOf } from '../../fakes/key-use/key-use-fixture.ts';
import { type FaultyToken, FaultyTokens } from './harness.ts';

/** Replicates keys between tokens while the source module flips one bit of the wrapped data. */

/** A reference that no key uses. */
const REF = 0xffff_fff0;

let all: FaultyTokens;
beforeAll(async () => {
  all = await FaultyTokens.start();
});
afterEach(() => {
  for (const { module } of all.tokens) module.heal();
});
afterAll(() => all?.close());

const create = (key: string, algorithm: string): Promise<KeyVersion> =>
  all.administration.create({
    key,
    purpose: '',
    algorithms: [algorithm],
    tokens: ['one', 'two'],
    modulusBits: 0,
    verify: '',
  });

/** The source wraps in this order. */
describe.each([
  ['the wrapping key', 0],
  ['the key wrapped for the other token', 1],
  ['the key wrapped for the source token', 2],
] as const)('copying a wrapped key between tokens when a bit is flipped in %s', (_, at) => {
  it.each([
    ['ES256', 'private'],
    ['A256GCM', 'secret'],
    ['HS256', 'secret'],
  ] as const)(
    'a failed replication of a new %s key leaves no copy on any token, and a retry creates the key',
    async (algorithm, kind) => {
      const [{ module }] = all.tokens as [FaultyToken];
      const key = `app/wrapped-${at}-${algorithm}`;
      const sessions = all.tokens.map((token) => token.module.sessions);
      const fired = module.fired('C_WrapKey');
      module.corrupt('C_WrapKey', 1, at);
      const failure = await failureOf(create(key, algorithm));
      expect(module.fired('C_WrapKey')).toBe(fired + 1);
      expect(failure.message).toMatch(new RegExp(`token ${at === 2 ? 'one' : 'two'}: .*C_UnwrapKey: `));
      for (const { adapter } of all.tokens) {
        await expect(adapter.administration.bind(REF, { label: `${key}#1`, kind })).rejects.toMatchObject({
          reason: 'KEY_MISSING_ON_TOKEN',
        });
      }
      // The temporary keys were session objects, and their sessions are closed.
      expect(all.tokens.map((token) => token.module.sessions)).toEqual(sessions);

      module.heal();
      const { objects } = await create(key, algorithm);
      expect(objects).toHaveLength(2);
      expect((await all.sign()).failure).toBeUndefined();
    },
  );
});
