import { describe, expect, it } from 'vitest';
import { load, NOW, QUORUM } from '../../test/fakes/approvals/quorum-policy.ts';
import { LIMIT, overlapErrors, policyWith } from '../../test/fakes/policy/overlapping-rules.ts';
import { id, ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { readActivePolicy, readPolicyChange } from './change.ts';

const limits = [LIMIT];
const guards = [{ unique: 'request.jwt.sub' }];
const quorum = (more: object = {}) => ({ operations: ['sign'], quorum: { ...QUORUM, ...more } });
const seats = (more: object) => quorum({ approvals: undefined, of: undefined, ...more });
const one = (of: string | string[]) => ({ approvals: 1, of });
const hours = (from: string, to: string) => ({ windows: [{ from, to, zone: 'Europe/Berlin' }] });

/** Returns what `r1` lacks of `r0`, whatever `r0` lacks in turn. */
function lacking(strict: object, other: object): string {
  const isStrict = ['quorum', 'limits', 'guards', 'windows'].some((term) => term in other);
  const [error = ''] = overlapErrors([strict, { ...other, ...(isStrict && { alternatives: ['r0'] }) }]);
  return /^the rule `r1` may allow requests of the rule `r0` without its (.*?):/.exec(error)?.[1] ?? error;
}

describe('a rule that may match the requests of another', () => {
  it.each([
    ['quorum', quorum(), { operations: ['sign'] }],
    ['limits', { limits }, {}],
    ['limits', { limits }, { limits }],
    ['limits', { limits: ['shared'] }, { limits: ['other'] }],
    ['limits', { limits: ['shared', LIMIT] }, { limits: ['shared'] }],
    ['guards', { guards }, { guards }],
    ['windows', hours('08:00', '18:00'), {}],
    ['windows', hours('08:00', '18:00'), hours('08:00', '18:01')],
    ['windows', hours('08:00', '18:00'), hours('18:00', '08:00')],
    ['limits, guards and windows', { limits, guards, ...hours('08:00', '18:00') }, { proof: 'required' }],
    ['', { limits: ['shared'] }, { limits: ['other', 'shared'] }],
    ['', hours('08:00', '18:00'), hours('09:00', '12:00')],
    ['', { 'not-after': '2030-01-01T00:00:00Z' }, { proof: 'required' }],
  ])('lacks "%s" of %j if it has %j', (expected, strict, other) => {
    expect(lacking(strict, other)).toBe(expected);
  });

  it("cannot void the other's end date by having no conditions", () => {
    const { issues } = load(policyWith([{ 'not-after': '2030-01-01T00:00:00Z' }, {}]));
    expect(issues).toMatchObject([{ message: expect.stringContaining('the rule `r0` has no effect') }]);
  });

  it.each([
    ['more votes', quorum(), quorum({ approvals: 3 })],
    ['fewer groups', quorum(one(['security', 'engineering'])), quorum(one('security'))],
    ['a further seat', quorum(one('security')), seats({ all: [one('security'), one('engineering')] })],
    [
      'assigned seats',
      quorum({ of: ['security', 'engineering'] }),
      seats({ all: [one('security'), one('engineering')] }),
    ],
    ['fewer branches', seats({ any: [one('security'), one('engineering')] }), quorum(one('security'))],
    ['a wait', quorum(), quorum({ wait: '1m' })],
    ['less time', quorum(), quorum({ within: '5m' })],
    ['fewer uses', quorum({ uses: 2 }), quorum()],
    ['fewer methods', quorum(), quorum({ methods: ['jws'] })],
    ['no blind approval', quorum({ blind: true }), quorum()],
    ['user presence', quorum({ presence: 'none' }), quorum()],
    ['no standing grant', quorum({ covers: 'rule' }), quorum()],
    ['no list of files', quorum({ covers: 'manifest' }), quorum()],
    ['bound claims', quorum(), quorum({ bind: ['sha'] })],
  ])('keeps a quorum if its own has %s, but not the other way round', (_name, weak, strong) => {
    expect(lacking(weak, strong)).toBe('');
    expect(lacking(strong, weak)).toBe('quorum');
  });

  it.each(['verify-mac', 'decrypt', 'generate-data-key', 'claim-key'])('is refused for %s', (operation) => {
    expect(lacking({ limits, operations: [operation] }, { operations: [operation] })).toBe('limits');
  });

  it('is refused for `random`, which has no keys', () => {
    const random = { operations: ['random'], keys: undefined };
    expect(lacking({ ...random, limits: [{ ...LIMIT, by: 'rule' }] }, random)).toBe('limits');
  });

  it.each([
    ['only for `verify`', { limits, operations: ['sign', 'verify'] }, { operations: ['verify'] }],
    ['with the same terms', { ...quorum(), limits: ['shared'] }, { ...quorum(), limits: ['shared'] }],
    ['as a declared alternative', { ...quorum(), alternatives: ['r1'] }, { operations: ['sign'] }],
    ['in emergencies', { limits }, { emergency: true, limits }],
    ['with an emergency quorum', quorum(), quorum({ approvals: 1, emergency: true })],
    ['as a dry run', {}, { limits, mode: 'observe', until: '2026-11-24T00:00:00Z' }],
  ])('is accepted %s', (_name, ...terms) => {
    expect(overlapErrors(terms)).toEqual([]);
  });

  it('is not excused by the declaration of a third rule', () => {
    const errors = overlapErrors([{ limits: ['shared'], alternatives: ['r2'] }, { limits: ['shared'] }, {}]);
    expect(errors).toEqual([expect.stringContaining('`r2` may allow requests of the rule `r1`')]);
  });

  it("is refused within a tenant's file, but not across files", () => {
    const strict = ruleOf('shop', { id: 'shop.strict', limits });
    const platform = { rules: [ruleOf('shop', { id: 'everywhere', limits })] };
    expect(load(withTenants({ platform, shop: { rules: [strict] } })).issues).toEqual([]);
    expect(load(withTenants({ platform, shop: { rules: [strict, ruleOf('shop')] } })).issues).toMatchObject([
      { file: 'p.yaml#shop', message: expect.not.stringContaining('everywhere') },
    ]);
  });
});

describe('the error', () => {
  it('gives the condition that keeps the rules apart, and the declaration', () => {
    expect(overlapErrors([{ keys: ['a/k'], guards }, { keys: ['a/*'] }])).toEqual([
      'the rule `r1` may allow requests of the rule `r0` without its guards: add `when: \'!(key.name == "a/k")\'` to `r1`; if this is deliberate, add `alternatives: [r1]` to `r0`',
    ]);
  });

  it('advises removing a rule that has no other requests', () => {
    expect(overlapErrors([{ guards }, {}])[0]).toContain('remove `r1`, or');
    expect(overlapErrors([{ guards }, { networks: ['10.0.0.0/8'] }])[0]).toContain(
      'remove `r1` after you copy its conditions to `r0`',
    );
  });

  it('is one for two rules that lack terms of each other', () => {
    expect(overlapErrors([{ limits }, { limits }])).toEqual([
      expect.stringMatching(
        /list its name in both rules.* \[r1]` to `r0`, and add `alternatives: \[r0]` to `r1`$/,
      ),
    ]);
  });
});

describe('a change of a policy that has overlaps', () => {
  const options = { file: 'p', now: NOW };
  const refusals = (before: object[], after: object[]) =>
    readPolicyChange(
      policyWith(after),
      readActivePolicy(policyWith(before), options),
      options,
    ).loaded.issues.map(({ message }) => message);
  const strict = { id: 'strict', keys: ['a/k', 'b/k'], limits };
  const wide = { id: 'wide', keys: ['a/*'] };
  const elsewhere = { id: 'elsewhere', keys: ['c/k'], limits };

  it.each([
    ['adds an unrelated rule', [elsewhere, strict, wide]],
    ['widens a rule elsewhere', [strict, { ...wide, keys: ['a/*', 'c/*'] }]],
    ['lowers the limit', [{ ...strict, limits: [{ ...LIMIT, max: 1 }] }, wide]],
    ['ends the overlap', [strict]],
  ])('is accepted if it %s', (_name, after) => {
    expect(refusals([strict, wide], after)).toEqual([]);
  });

  it.each([
    ['adds another', [strict, wide, { id: 'new', keys: ['b/*'] }], '`new` may allow'],
    ['swaps it for another', [strict, { id: 'new', keys: ['b/*'] }], '`new` may allow'],
    ['extends it to another key', [strict, { ...wide, keys: ['*/k'] }], 'the change extends it'],
    ['adds a term that is void too', [{ ...strict, guards }, wide], 'the change extends it'],
    ['gives the wider rule a term that is void', [strict, { ...wide, guards }], 'the change extends it'],
  ])('is refused for only that if it %s', (_name, after, message) => {
    expect(refusals([strict, wide], after)).toEqual([expect.stringContaining(message)]);
  });

  it('is refused if it extends one to another operation or workload', () => {
    const both = { ...strict, operations: ['sign-jwt', 'sign-dsse'], workloads: [id('**')] };
    expect(refusals([both, wide], [both, { ...wide, operations: both.operations }])).toHaveLength(1);
    expect(refusals([both, wide], [both, { ...wide, workloads: [id('ns/**')] }])).toHaveLength(1);
  });

  it('is refused if it removes the deny rule that closed another', () => {
    const rules = [strict, wide, elsewhere, { id: 'closed', keys: ['c/*'] }];
    const deny = { id: 'deny', effect: 'deny', keys: ['c/k'], operations: ['all'] };
    expect(refusals([...rules, deny], rules)).toEqual([expect.stringContaining('`closed` may allow')]);
  });

  it('is judged exactly among more overlaps than the loader lists', () => {
    const crowd = Array.from({ length: 400 }, (_, i) => ({ id: `c${i}`, limits }));
    expect(refusals([...crowd, strict], [...crowd.slice(1), strict, elsewhere])).toEqual([]);
    expect(refusals([...crowd, strict], [...crowd, strict, wide])).toEqual([
      expect.stringContaining('`wide`'),
    ]);
  });
});

describe('a rule for `decrypt-raw`, which can read the ciphertexts of `decrypt`', () => {
  const decrypt = { operations: ['decrypt'], limits };
  const raw = { operations: ['decrypt-raw'] };
  const others = Array.from({ length: 200 }, (_, i) => ({
    operations: ['mac', 'verify-mac'],
    when: `request.operation == "mac" && request.bytes == ${i}`,
  }));

  it.each([
    [decrypt, raw],
    [
      { ...decrypt, when: 'request.encryption.customer == "a"' },
      { operations: ['decrypt', 'decrypt-raw'], when: '!has(request.encryption)' },
    ],
    [
      { ...decrypt, operations: ['decrypt', 'encrypt'], when: 'request.operation == "decrypt"' },
      { operations: ['decrypt-raw', 'encrypt'], when: 'request.operation == "decrypt-raw"' },
    ],
  ])('cannot void the terms of %j', (strict, other) => {
    const refusal = [expect.stringMatching(/`r1` may allow .* without its limits, because `decrypt-raw`/)];
    expect(overlapErrors([strict, other])).toEqual(refusal);
    expect(overlapErrors([strict, other, ...others])).toEqual(refusal);
  });

  it.each([
    [{ ...decrypt, alternatives: ['r1'] }, raw],
    [
      { ...decrypt, limits: ['shared'] },
      { ...raw, limits: ['shared'] },
    ],
    [
      { ...decrypt, when: 'request.version == 2' },
      { ...raw, when: 'request.version == 1' },
    ],
    [decrypt, { ...raw, keys: ['legacy/cards'] }],
    [{ operations: ['decrypt'] }, { ...raw, limits }],
  ])('may stand beside %j as %j', (...rules) => {
    expect(overlapErrors(rules)).toEqual([]);
  });
});
