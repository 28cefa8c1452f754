import { describe, expect, it } from 'vitest';
import { file, refusals } from '../../test/fakes/approvals/quorum-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { diffPolicies } from '../diff/diff.ts';
import { diffLines } from '../diff/format-diff.ts';

const TOKENS = { id: 'tokens', keys: ['payments/*'], publish: { as: 'payments' } };
const ROTATING = { id: 'r', keys: ['r'], rotation: { every: '90d', keep: '7d' } };
const BANK = { audience: 'https://bank.example', algorithms: ['EdDSA', 'Ed25519', 'ES256'] };
const keys = (...entries: object[]): Uint8Array => file({ keys: entries });

describe('the `keys` section of a policy', () => {
  it('parses a public key’s publication path and cache lifetime', () => {
    const policy = compilePolicy(
      keys(TOKENS, { id: 'other', keys: ['orders/**', 'a'], publish: { as: 'orders', maxAge: '30s' } }),
      { hash: 'h' },
    );
    expect(policy.keyTerms('payments/jwt')).toMatchObject({
      id: 'tokens',
      publication: { as: 'payments', maxAgeMs: 300_000 },
    });
    expect(policy.keyTerms('orders/eu/1')?.publication).toEqual({
      as: 'orders',
      maxAgeMs: 30_000,
      verifiers: [],
    });
    expect(policy.keyTerms('payments/eu/jwt')).toBeUndefined();
    expect(policy.publications.map(({ as }) => as)).toEqual(['payments', 'orders']);
    expect(compilePolicy(file({}), { hash: 'h' }).publications).toEqual([]);
  });

  it('parses rotation settings', () => {
    const policy = compilePolicy(keys(TOKENS, ROTATING), { hash: 'h' });
    const day = 86_400_000;
    expect(policy.keyTerms('r')).toMatchObject({
      publication: undefined,
      rotation: { everyMs: 90 * day, overlapMs: undefined, keepMs: 7 * day },
    });
    expect(policy.publications).toHaveLength(1);
    const waiting = { waitLimit: '2d', lookback: '30d', afterLimit: 'activate' };
    expect(
      compilePolicy(keys({ ...ROTATING, rotation: waiting }), { hash: 'h' }).keyTerms('r')?.rotation,
    ).toMatchObject({ waitLimitMs: 2 * day, lookbackMs: 30 * day, afterLimit: 'activate' });
  });

  it('normalises the algorithm names listed for the relying parties of a published key (`publish.verifiers`)', () => {
    const publish = { as: 'payments', verifiers: [BANK] };
    const policy = compilePolicy(keys({ ...TOKENS, publish }), { hash: 'h' });
    expect(policy.publications[0]?.verifiers).toEqual([{ ...BANK, algorithms: ['Ed25519', 'ES256'] }]);
  });

  it("even the pattern `**` matches neither the broker's internal keys nor invalid key names", () => {
    const policy = compilePolicy(keys({ ...TOKENS, keys: ['**'] }), { hash: 'h' });
    expect(policy.keyTerms('a')?.id).toBe('tokens');
    for (const name of ['lastmile/log', 'lastmile', '', 'a//b', '../a'])
      expect(policy.keyTerms(name)).toBeUndefined();
    expect(refusals(keys({ ...TOKENS, keys: ['lastmile/log'] }))).toContain('lastmile/');
  });

  it.each<[string, object[], string]>([
    [
      'two entries that match one key',
      [TOKENS, { id: 'b', keys: ['*/jwt'], publish: { as: 'b' } }],
      '`b` and `tokens` can match the same key',
    ],
    [
      'a duplicate publication path',
      [TOKENS, { ...TOKENS, id: 'b', keys: ['b'] }],
      '`tokens` already publishes as `payments`',
    ],
    [
      'a duplicate id',
      [TOKENS, { ...TOKENS, keys: ['b'], publish: { as: 'b' } }],
      'is already used by keys[0]',
    ],
    ['a path with a slash', [{ ...TOKENS, publish: { as: 'a/b' } }], 'must be 1 to 63 of a-z, 0-9 and dash'],
    [
      'a `maxAge` under 10s',
      [{ ...TOKENS, publish: { as: 'a', maxAge: '9s' } }],
      '`maxAge` must be 10s to 1d',
    ],
    ['a `maxAge` over 1d', [{ ...TOKENS, publish: { as: 'a', maxAge: '2d' } }], '`maxAge` must be 10s to 1d'],
    [
      'a duplicate audience',
      [{ ...TOKENS, publish: { as: 'a', verifiers: [BANK, { ...BANK, algorithms: ['RS256'] }] } }],
      'the audience `https://bank.example` is listed twice',
    ],
    [
      'a MAC algorithm for a verifier',
      [{ ...TOKENS, publish: { as: 'a', verifiers: [{ ...BANK, algorithms: ['HS256'] }] } }],
      'HS256',
    ],
    [
      'a `destroyAfter` over 3650d',
      [{ id: 'd', keys: ['d'], destroyAfter: '3651d' }],
      '`destroyAfter` must be at most 3650d',
    ],
    [
      'an entry without settings',
      [{ id: 'a', keys: ['a'] }],
      'add `publish`, `rotation`, `retire`, `residency`, `destroyAfter`, `anyDigest`, `maxDecryptions`, `canary` or `owner`',
    ],
    [
      'rotation windows with neither `every` nor `afterUses`',
      [{ ...ROTATING, rotation: { windows: [{ from: '02:00', to: '04:00', zone: 'UTC' }] } }],
      'set `every` or `afterUses`',
    ],
    [
      'a rotation interval of one day',
      [{ ...ROTATING, rotation: { every: '1d' } }],
      'longer than 1d, and longer than `overlap`',
    ],
    [
      'an overlap as long as the interval',
      [{ ...ROTATING, rotation: { every: '9d', overlap: '9d' } }],
      '`overlap`',
    ],
    [
      'an interval no longer than `overlap` plus `keep`',
      [{ ...ROTATING, rotation: { every: '9d', overlap: '2d', keep: '7d' } }],
      '`overlap` plus `keep`',
    ],
    [
      'an interval no longer than the default overlap plus `keep`',
      [{ ...ROTATING, rotation: { every: '8d', keep: '7d' } }],
      '`overlap` plus `keep`',
    ],
    ['a `lookback` over 90d', [{ ...ROTATING, rotation: { lookback: '91d' } }], 'at most 90d'],
    [
      'an overlap shorter than the verifiers’ cache lifetime',
      [{ ...TOKENS, rotation: { overlap: '4m' } }],
      'verifiers may not have the next version in time',
    ],
  ])('rejects %s', (_, entries, message) => expect(refusals(keys(...entries))).toContain(message));

  it('the policy diff reports changes to the URL path at which public keys are published', () => {
    const lines = (before: Uint8Array, after: Uint8Array): string[] => {
      const result = diffPolicies(before, after);
      if (!result.ok) throw new Error(JSON.stringify(result.issues));
      return diffLines(result.diff).filter((line) => !line.startsWith(' '));
    };
    const moved = { ...TOKENS, publish: { as: 'pay' } };
    const none = 'nobody gains or loses anything';
    const gain = (path: string) => expect.stringContaining(`the verifiers of /${path} trust whoever signs`);
    expect(lines(keys(), keys(TOKENS))).toEqual([
      gain('payments'),
      'key tokens added: verifiers find its keys below /payments',
    ]);
    expect(lines(keys(TOKENS), keys())).toEqual([
      'key tokens removed: verifiers find its keys below /payments no more',
      none,
    ]);
    expect(lines(keys(TOKENS), keys(moved))).toEqual([
      gain('pay'),
      'key tokens changed: verifiers find its keys below /payments no more, and below /pay instead',
    ]);
    expect(lines(keys(TOKENS), keys({ ...TOKENS, keys: ['payments/jwt'] }))[0]).toBe('key tokens changed');
  });
});
