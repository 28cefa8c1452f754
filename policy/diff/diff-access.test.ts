// @module-tag heavy

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { DENY_ALL, onboardedRules } from '../../test/fakes/policy/onboarded-rules.ts';
import { compileLoadedPolicy } from '../decide/compile.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { matchesPattern, parseKeyPattern } from '../rule/pattern.ts';
import { diffPolicyTexts } from './diff.ts';
import { diffLines } from './format-diff.ts';

const X = ['11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo', '8cX41WaGXcaVRbp4OU-ue2sWEOvCxRPfvsVB1ZDwVlg'];
const approvers = X.map((x, i) => ({
  id: `p${i}`,
  keys: [{ method: 'jws', publicKey: JSON.stringify({ kty: 'OKP', crv: 'Ed25519', x }) }],
}));
const DOMAIN = 'spiffe://example.org/';
const rule = (id, terms = {}) => ({
  id,
  workloads: [`${DOMAIN}ci`],
  keys: ['k/one'],
  operations: ['sign-dsse'],
  ...terms,
});

function policy(rules, more = {}) {
  const document = { version: 1, approvers, groups: { g: ['p0', 'p1'] }, rules, ...more };
  // A stored policy may have rules that overlap without `alternatives`.
  const text = readPolicyText(Buffer.from(JSON.stringify(document)), { isInForce: true });
  expect(text.loaded.issues).toEqual([]);
  return text;
}

const diff = (before, after, maxSteps?) => diffPolicyTexts(policy(before), policy(after), maxSteps).diff;
const gains = ({ access }) => access.filter(({ change }) => change === 'gains');

describe('the search', () => {
  it('covers every name whose access changes, and reports no change that no name has', async () => {
    const pattern = fc
      .array(fc.constantFrom('a', 'b', '*', '**'), { minLength: 1, maxLength: 2 })
      .map((segments) => segments.join('/').replace('**/**', '**'));
    const patterns = fc.uniqueArray(pattern, { minLength: 1, maxLength: 2 });
    const rules = fc.array(
      fc.record({
        effect: fc.constantFrom('allow', 'allow', 'deny'),
        workloads: patterns.map((all) => all.map((one) => DOMAIN + one)),
        keys: patterns,
        absentFrom: fc.constantFrom(0, 1, undefined),
      }),
      { minLength: 2, maxLength: 6 },
    );
    const letters = ['a', 'b', 'c'];
    const names = letters.flatMap((x) => [x, ...letters.flatMap((y) => [`${x}/${y}`, `${x}/c/${y}`])]);
    const covers = (text, name) =>
      text
        .split(' that are also ')
        .every((one) => matchesPattern(parseKeyPattern(one.replace(DOMAIN, '')), name.split('/')));
    await fc.assert(
      fc.property(rules, (all) => {
        const texts = [0, 1].map((side) =>
          policy(
            all.flatMap(({ absentFrom, ...terms }, i) => (absentFrom === side ? [] : rule(`r${i}`, terms))),
          ),
        );
        const compiled = texts.map(({ loaded }) => compileLoadedPolicy(loaded, ''));
        const { access } = diffPolicyTexts(...texts).diff;
        const unconfirmed = new Set(access);
        for (const workload of names) {
          const own = access.filter(({ workloads }) => covers(workloads, workload));
          for (const key of names) {
            const query = { spiffeId: DOMAIN + workload, key, operation: 'sign-dsse', algorithm: 'ES256' };
            const [was, is] = compiled.map((one) => one.decide(query).effect);
            if (was === is) continue;
            const expected = is === 'allow' ? 'gains' : 'loses';
            const found = own.filter(({ change, keys }) => change === expected && covers(keys, key));
            if (found.length === 0) throw new Error(`${workload} ${expected} ${key}`);
            for (const one of found) unconfirmed.delete(one);
          }
        }
        expect([...unconfirmed]).toEqual([]);
      }),
      { numRuns: 200, seed: 1 },
    );
  });

  it('finds a gain that only long names have', () => {
    const short = rule('short', { keys: ['k', 'k/*', 'k/*/*'] });
    expect(gains(diff([short], [short, rule('all', { keys: ['k/**'] })]))).toMatchObject([{ keys: 'k/**' }]);
  });

  it('is complete if a change affects each of 3,000 rules', () => {
    const rules = onboardedRules(3000);
    const open = policy(rules);
    const closed = policy([...rules, DENY_ALL]);
    expect(gains(diffPolicyTexts(closed, open).diff)).toHaveLength(5000);
    expect(gains(diffPolicyTexts(open, closed).diff)).toEqual([]);
    expect(gains(diffPolicyTexts(policy([]), open).diff)).toHaveLength(5000);
  });

  it('reports a wide rule once, whatever other operations the policy allows', () => {
    const rules = onboardedRules(30);
    const wide = { ...DENY_ALL, effect: 'allow', operations: ['mac'] };
    expect(diff(rules, [...rules, wide]).access).toMatchObject([{ workloads: `${DOMAIN}**`, keys: '**' }]);
  });

  it('is cut by intricate patterns only if the change touches them', () => {
    const intricate = Array.from({ length: 24 }, (_, i) => rule(`r${i}`, { keys: [`t/**/s${i}/**`] }));
    const cut = diff(intricate.slice(1), intricate, 50_000);
    expect(cut).toMatchObject({ isCut: true, partialAccess: [{ change: 'gains' }] });
    expect(cut).not.toHaveProperty('access');
    expect(diff(intricate, [...intricate, rule('other')], 50_000).isCut).toBe(false);
  });

  it('reports raw signing with a typed key, which may be exempt', () => {
    const result = diff([rule('a')], [rule('a'), rule('b', { operations: ['sign'] })]);
    expect(result.access).toMatchObject([{ change: 'gains', operation: 'sign', isTypedKey: true }]);
    expect(diffLines(result)[0]).toContain('--raw-signing');
  });

  it('reports the operations that a guess limit forbids', () => {
    const rules = [rule('a', { keys: ['k/*'], operations: ['encrypt'] })];
    const limited = policy(rules, { keys: [{ id: 'e', keys: ['k/one'], maxDecryptions: 3 }] });
    expect(gains(diffPolicyTexts(limited, policy(rules)).diff)).toMatchObject([
      { keys: 'k/one', algorithms: ['RSA-OAEP-256'] },
    ]);
  });
});

describe('gains between rules', () => {
  const guarded = { guards: [{ unique: 'request.dsse.payloadType' }] };
  const limit = (max) => ({ limits: [{ max, per: '1d', by: 'key' }] });
  const quorum = (approvals, more = {}) => ({ quorum: { approvals, of: 'g', within: '1h', ...more } });
  const regions = (...names) => ({ 'other-regions': names });
  const when = { when: 'request.bytes < 9' };
  const type = (name) => ({ dsse: { payloadTypes: [name] } });
  const change = (before, after, other) =>
    diff([rule('m', other), rule('a', before)], [rule('m', other), ...(after ? [rule('a', after)] : [])]);

  it.each([
    ['a guarded rule is removed', guarded, undefined, limit(5), 'guards'],
    ['a guarded rule matches less', guarded, { ...guarded, ...when }, limit(5), 'guards'],
    [
      'a guarded rule runs out sooner',
      { ...guarded, ...limit(9) },
      { ...guarded, ...limit(1) },
      limit(5),
      'guards',
    ],
    ['another rule has the same guard, with its own state', guarded, undefined, guarded, 'guards'],
    ['the larger quorum is removed', quorum(2), undefined, quorum(1), 'quorum'],
    [
      'a delegated request may skip a stricter quorum',
      quorum(2),
      quorum(2, { within: '5m' }),
      quorum(1),
      'quorum',
    ],
    ['a new id puts the larger quorum last', quorum(2), { ...quorum(2), id: 'z' }, quorum(1), 'quorum'],
    ['the rule without regions is removed', {}, undefined, regions('us'), 'other-regions'],
    ['the rule without regions gets a condition', {}, when, regions('us'), 'other-regions'],
  ])('reports a gain if %s', (_what, before, after, other, term) => {
    expect(change(before, after, other).access).toMatchObject([
      { change: 'gains', widenedBy: [`the precedence of rule a (${term})`] },
    ]);
  });

  it.each([
    ['the removed guard came last', { ...guarded, id: 'z' }, undefined, limit(5)],
    [
      'the removed guard was for other content',
      { ...guarded, ...type('x') },
      undefined,
      { ...limit(5), ...type('y') },
    ],
    ['an unconditional rule always bypassed the removed guard', guarded, undefined, {}],
    ['the smaller quorum is removed', quorum(1), undefined, quorum(2)],
    ['the first rule allows fewer regions', regions('us', 'eu'), regions('us'), regions('*')],
    ['the removed rule allowed every region', regions('*'), undefined, regions('us')],
  ])('reports only other conditions if %s', (_what, before, after, other) => {
    expect(change(before, after, other).access).toMatchObject([{ change: 'conditions' }]);
  });

  it('reports a gain if a denial sees `decrypt-raw` under another name', () => {
    const allow = rule('a', { operations: ['decrypt-raw'] });
    const deny = (...operations) =>
      rule('d', { effect: 'deny', operations, when: 'request.operation == "decrypt"' });
    expect(gains(diff([allow, deny('decrypt')], [allow, deny('decrypt', 'decrypt-raw')]))).toHaveLength(1);
  });
});
