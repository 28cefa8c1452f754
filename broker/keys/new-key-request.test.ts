import * as fc from 'fast-check';
import { describe, expect, it, test } from 'vitest';
import { loadPolicy } from '../../policy/load/load.ts';
import { isKeyName, isReservedKeyName } from '../../policy/names/key-name.ts';
import { checkNewKey, type KeyOptions } from './new-key-request.ts';

const place = { catalog: { versions: () => [] }, logKey: 'lastmile/log' };
const check = (options: Partial<KeyOptions>) =>
  checkNewKey(place, { key: 'app/k', purpose: '', algorithms: ['Ed25519'], verify: '', ...options }, 2048);

describe('reserved key names', () => {
  it.each(['lastmile', 'lastmile/x', 'lastmile/log/2', 'lastmile/logs'])('rejects %s', (key) => {
    expect(() => check({ key })).toThrow('only lastmile/log, the log key, can be created');
  });

  it('the only key allowed under `lastmile/` is the configured audit log signing key, which must use Ed25519 or ES256', () => {
    expect(check({ key: 'lastmile/log' }).name).toBe('lastmile/log');
    expect(check({ key: 'lastmile/log', algorithms: ['ES256'] }).algorithms).toEqual(['ES256']);
    expect(() => check({ key: 'lastmile/log', algorithms: ['ES384'] })).toThrow(
      'Ed25519 or ES256, not ES384',
    );
    expect(() => check({ key: 'lastmile/log', algorithms: ['ES256'], verify: 'never' })).toThrow(
      'verifies every',
    );
    expect(() =>
      checkNewKey({ ...place, logKey: 'lastmile/2' }, { ...check({}), key: 'lastmile/log', verify: '' }, 0),
    ).toThrow('only lastmile/2');
  });

  it.each(['lastmiles', 'lastmilex/y', 'Lastmile/x', 'app/lastmile/x'])('does not reserve %s', (key) => {
    expect(check({ key }).name).toBe(key);
  });

  const segment = fc.stringMatching(/^[A-Za-z0-9._-]{1,20}$/);
  test('accepts every valid key name in a policy rule', async () => {
    await fc.assert(
      fc.property(
        fc.array(segment, { minLength: 1, maxLength: 8 }).map((parts) => parts.join('/')),
        (key) => {
          fc.pre(isKeyName(key) && !isReservedKeyName(key));
          expect(check({ key }).name).toBe(key);
          const policy = `version: 1\nrules:\n  - id: r\n    workloads: ['spiffe://example.org/w']\n    keys: ['${key}']\n    operations: [sign]\n`;
          expect(loadPolicy(Buffer.from(policy)).issues).toEqual([]);
        },
      ),
    );
  });
});
