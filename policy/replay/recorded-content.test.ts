import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { policyBytes, rules } from '../../test/fakes/policy/rule-lines.ts';
import { compilePolicy } from '../decide/compile.ts';
import type { Facts, KeyUseQuery, PolicySet } from '../decision.ts';
import { explainText } from './explain.ts';
import { explainLogged } from './explain-logged.ts';
import { Simulation } from './replay.ts';
import { decodeInputs, encodeInputs } from './replay-inputs.ts';
import { SuggestionBuilder } from './suggest.ts';

const APP = 'spiffe://example.org/app';
const FIXED = { sub: 'u1', aud: ['bank'], lifetime: 60n, header: { typ: 'JWT' } };
const CLAIMS = {
  scope: 'pay',
  iban: 'DE02',
  email: 'erika@example.org',
  user: { role: 'clerk', phone: '555' },
  details: [{ type: 'payment', to: 'FR14' }],
};

const rule = (more: object = {}): string =>
  JSON.stringify({ id: 'signs', workloads: [APP], keys: ['app/jwt'], operations: ['sign-jwt'], ...more });
const policyOf = (...lines: string[]) => compilePolicy(policyBytes(rules(...lines)), { hash: 'h' });
const PLAIN = policyOf(rule());

function queryOf(facts: Facts, type: 'jwt' | 'dsse' = 'jwt'): KeyUseQuery {
  const typed = { type, facts: type === 'jwt' ? { ...FIXED, ...facts } : facts };
  const inputs = { now: 1e12, clockDoubtMs: 0, bytes: 1, version: 0, evidence: [], peerAddress: '', typed };
  const decisionInputs = { ...inputs, content: 'typed' } as const;
  return { spiffeId: APP, key: 'app/jwt', operation: `sign-${type}`, algorithm: 'ES256', decisionInputs };
}

function entryOf(policy: PolicySet, facts: Facts = CLAIMS, type: 'jwt' | 'dsse' = 'jwt') {
  const query = queryOf(facts, type);
  const { effect, rule } = policy.decide(query);
  const reads = policy.contentReaders(query).flatMap((reader) => (reader.mayApply ? reader.reads : []));
  const { spiffeId: subject, decisionInputs, ...names } = query;
  const inputs = JSON.parse(JSON.stringify(encodeInputs(decisionInputs!, reads)));
  const time = new Date(1e12).toISOString();
  const reason = effect === 'deny' ? 'POLICY_DENIED' : undefined;
  return { kind: 'key-use', leaf: 7, time, subject, ...names, decision: effect, reason, rule, inputs };
}

/** Returns the recorded facts other than the fixed ones. */
function recorded(policy: PolicySet, facts: Facts = CLAIMS): object {
  const { sub, aud, lifetime, header, ...rest } = entryOf(policy, facts).inputs.typed.facts;
  expect({ sub, aud, lifetime, header }).toEqual({ ...FIXED, lifetime: '~i60' });
  return rest;
}

function simulate(policy: PolicySet, ...entries: object[]) {
  const simulation = new Simulation(policy);
  for (const entry of entries) simulation.add(entry);
  return simulation.report();
}

const MORE = { '*': '~o' };
const NAMES = { scope: '~w', iban: '~w', email: '~w', user: '~w', details: '~w' };
const CONDITIONS: [string, object][] = [
  ['request.jwt.sub == "u1"', MORE],
  ['request.jwt.scope == "pay"', { scope: 'pay', ...MORE }],
  ['request.jwt["scope"] == "read"', { scope: 'pay', ...MORE }],
  ['request.jwt.user.role == "clerk"', { user: { role: 'clerk', ...MORE }, ...MORE }],
  ['request.jwt.user == {"role": "clerk"}', { user: CLAIMS.user, ...MORE }],
  ['has(request.jwt.iban)', { iban: '~w', ...MORE }],
  ['!has(request.jwt.admin)', { admin: '~a', ...MORE }],
  ['"iban" in request.jwt', { iban: '~w', ...MORE }],
  ['"phone" in request.jwt.user', { user: { phone: '~w', ...MORE }, ...MORE }],
  ['size(request.jwt.details) == 1', { details: ['~w'], ...MORE }],
  ['request.jwt.scope.size() == 3', { scope: 'pay', ...MORE }],
  ['request.jwt.details.all(d, d.type == "payment")', { details: [{ type: 'payment', ...MORE }], ...MORE }],
  ['request.jwt.details[0].type == "payment"', { details: [{ type: 'payment', ...MORE }], ...MORE }],
  ['request.jwt.details.filter(d, true)[0].to == "FR14"', { details: CLAIMS.details, ...MORE }],
  ['request.jwt.all(name, name != "admin")', NAMES],
  ['request.jwt.user[request.jwt.scope] == "x"', { user: CLAIMS.user, scope: 'pay', ...MORE }],
  ['[request.jwt][0].scope == "pay"', { ...CLAIMS, email: '~w' }],
  ['request.jwt.email.endsWith("@example.org")', { email: '~w', ...MORE }],
];

describe('what an entry holds of a JWT', () => {
  it('has the registered claims, and not even the names of the others', () => {
    const registered = { iss: 'me', jti: 'j', iat: true, nbf: true, exp: true };
    expect(recorded(PLAIN, { ...CLAIMS, ...registered })).toEqual({ ...registered, ...MORE });
  });

  it.each(CONDITIONS)('has only what `%s` reads', (when, facts) => {
    expect(recorded(policyOf(rule({ when })))).toEqual(facts);
  });

  it('has the presence of the claims that `jwt.claims` lists', () => {
    const policy = policyOf(rule({ jwt: { claims: ['scope', 'admin'] } }));
    expect(recorded(policy)).toEqual({ scope: '~w', admin: '~a', ...MORE });
  });

  const when = 'request.jwt.scope == "pay"';
  it.each([
    ['a guard', { guards: [{ unique: 'request.jwt.scope' }], alternatives: ['signs'] }],
    ['a deny rule', { effect: 'deny', when }],
    ['a dry run', { mode: 'observe', until: '2001-09-10T00:00:00Z', when }],
  ])('has what %s reads', (_, more) => {
    expect(recorded(policyOf(rule(), rule({ id: 'other', ...more })))).toEqual({ scope: 'pay', ...MORE });
  });

  it.each([
    { workloads: [`${APP}2`] },
    { keys: ['app/other'] },
    { algorithms: ['PS256'] },
    { jwt: { audiences: ['shop'] } },
    { 'not-after': '2000-01-01T00:00:00Z' },
  ])('has nothing for a rule that %j excludes', (more) => {
    const policy = policyOf(rule({ jwt: { maxLifetime: '1h' } }), rule({ id: 'other', when, ...more }));
    expect(recorded(policy)).toEqual(MORE);
    expect(simulate(policy, entryOf(policy))).toMatchObject({ stillAllowed: 1, cannotReplay: 0 });
  });

  it('keeps the registered claims if a claim that a rule reads is too large', () => {
    expect(recorded(policyOf(rule({ when })), { scope: 'x'.repeat(2000) })).toEqual(MORE);
  });

  it('has `withheld`, by which earlier releases know partial facts, only if something is left out', () => {
    expect(entryOf(PLAIN).inputs.typed.withheld).toBe(true);
    expect(decodeInputs(entryOf(PLAIN).inputs)?.decisionInputs.typed).toBeUndefined();
    expect(entryOf(PLAIN, {}).inputs.typed).not.toHaveProperty('withheld');
  });

  it.each([
    ['{"a": true}[request.jwt.email]', 'No such key'],
    ['bool(request.jwt.email)', 'bool() conversion error'],
    ['request.jwt.admin', 'No such key: admin'],
  ])('quotes no claim in the error of `%s`, which a dry run records', (failing, message) => {
    const { considered } = policyOf(rule({ when: failing })).explain(queryOf(CLAIMS));
    expect(considered[0]?.missing).toEqual([`condition failed: ${message}`]);
  });
});

it("has a statement's digests, and its subjects' names only for a rule that reads them", () => {
  const facts = { payloadType: 't', subjects: [{ name: 'app.tgz', digest: { sha256: 'ab' } }] };
  const dsse = (more: object = {}) => policyOf(rule({ operations: ['sign-dsse'], ...more }));
  const named = dsse({ dsse: { subjects: ['app.tgz'] } });
  const unnamed = entryOf(dsse(), facts, 'dsse');
  expect(unnamed.inputs.typed.facts.subjects).toEqual([{ name: '~w', digest: { sha256: 'ab' } }]);
  expect(simulate(named, unnamed)).toMatchObject({ lackingContent: 1, nowDenied: 0 });
  expect(simulate(named, entryOf(named, facts, 'dsse'))).toMatchObject({ stillAllowed: 1 });
});

describe('replaying an entry that lacks claims', () => {
  const SCOPED = policyOf(rule({ when: 'request.jwt.scope == "pay"' }));
  const policies = [
    PLAIN,
    ...CONDITIONS.map(([when]) => policyOf(rule({ when }))),
    ...CONDITIONS.map(([when]) => policyOf(rule(), rule({ id: 'denies', effect: 'deny', when }))),
    ...[['scope'], ['scope', 'iban'], Object.keys(CLAIMS)].map((claims) =>
      policyOf(rule({ jwt: { claims } })),
    ),
  ];

  it('gives the verdict of the whole JWT, or none', async () => {
    const odd = fc.constantFrom('pay', '~o', '~a', '', 3n, null, [], {}, ['phone'], { '*': '~o' });
    const values = Object.entries({ ...CLAIMS, admin: true, '*': 'x' }).map(([name, value]) => [
      name,
      fc.oneof(fc.constant(value), odd),
    ]);
    const claims = fc.record(Object.fromEntries(values), { requiredKeys: [] }) as fc.Arbitrary<Facts>;
    let judged = 0;
    await fc.assert(
      fc.property(claims, fc.constantFrom(...policies), (facts, before) => {
        const entry = entryOf(before, facts);
        for (const after of policies) {
          const { cannotReplay, stillAllowed, nowAllowed } = simulate(after, entry);
          if (cannotReplay === 1) continue;
          judged++;
          expect(stillAllowed + nowAllowed === 1).toBe(after.decide(queryOf(facts)).effect === 'allow');
        }
      }),
    );
    expect(judged).toBeGreaterThan(policies.length);
  });

  it('judges every request under the policy that decided it, unless that reads a personal claim', () => {
    const unjudged = policies.filter((policy) => simulate(policy, entryOf(policy)).cannotReplay > 0);
    // The last two conditions, each in an allow rule and in a deny rule.
    expect(unjudged).toHaveLength(4);
  });

  it('names the requests that it cannot judge, with the rule and the claim', () => {
    expect(simulate(SCOPED, entryOf(PLAIN))).toMatchObject({
      requests: 0,
      cannotReplay: 1,
      lackingContent: 1,
      unreplayed: [{ workload: APP, entries: [7], why: 'the rule signs reads request.jwt.scope' }],
    });
  });

  it('judges a request that no content can save', () => {
    const closed = policyOf(rule({ when: 'has(request.jwt.scope)' }), rule({ id: 'no', effect: 'deny' }));
    expect(simulate(closed, entryOf(PLAIN))).toMatchObject({ nowDenied: 1, cannotReplay: 0 });
  });

  it('does not judge a request whose limit an unjudged request may have used', () => {
    const limited = policyOf(
      rule({ when: '!has(request.jwt.admin)', limits: [{ max: 1, per: '1h', by: 'rule' }] }),
    );
    expect(simulate(limited, entryOf(PLAIN), entryOf(PLAIN, {}))).toMatchObject({ lackingContent: 2 });
    expect(simulate(limited, entryOf(PLAIN, {}))).toMatchObject({ stillAllowed: 1 });
  });

  it.each([{ blob: 'x'.repeat(9000) }, { groups: Array(257).fill('') }])(
    'does not judge a condition that failed on the size of a claim that it does not read (%#)',
    (large) => {
      const entry = entryOf(SCOPED, { scope: 'pay', ...large });
      expect(entry.decision).toBe('deny');
      expect(simulate(SCOPED, entry)).toMatchObject({ nowAllowed: 0, lackingContent: 1 });
    },
  );

  it('does not judge content that was never parsed, because its caller had no rule', () => {
    const { inputs, ...entry } = entryOf(policyOf(rule({ keys: ['app/other'] })));
    const unparsed = { ...entry, inputs: { ...inputs, typed: undefined } };
    const short = policyOf(rule({ jwt: { maxLifetime: '1h' } }));
    expect(simulate(short, unparsed)).toMatchObject({ stillDenied: 0, lackingContent: 1 });
  });

  it('does not judge the counted repeats of a denial by the claims of the first', () => {
    const first = entryOf(SCOPED, { scope: 'read' });
    const repeats = { kind: 'refusals', reason: 'POLICY_DENIED', detail: { first: first.leaf, count: 3 } };
    expect(simulate(SCOPED, first, repeats)).toMatchObject({ stillDenied: 1, lackingContent: 3 });
    expect(simulate(PLAIN, first, repeats)).toMatchObject({ nowAllowed: 4, lackingContent: 0 });
  });

  it('judges older entries, which have all claims but the personal ones', () => {
    const { inputs, ...entry } = entryOf(PLAIN);
    const typed = { type: 'jwt', facts: { scope: 'read', iban: 'DE02' } };
    const older = (more: object) => ({ ...entry, inputs: { ...inputs, typed: { ...typed, ...more } } });
    const personal = older({ withheld: ['email'] });
    expect(simulate(SCOPED, older({}), personal)).toMatchObject({ nowDenied: 2, cannotReplay: 0 });
    const byEmail = policyOf(rule({ when: 'request.jwt.email == "a"' }));
    expect(simulate(byEmail, personal)).toMatchObject({ lackingContent: 1 });
  });

  it('explains an entry in full, without a verdict on claims that only an excluded rule reads', () => {
    const other = rule({ id: 'other', jwt: { audiences: ['shop'] }, when: 'request.jwt.iban == "DE02"' });
    const policy = policyOf(rule({ when: 'request.jwt.scope == "read"' }), other);
    const { gap, considered } = explainLogged(entryOf(policy), policy, () => true);
    expect(gap).toBe('');
    expect(considered.map(({ missing }) => missing)).toEqual([
      ['condition is false'],
      ['jwt `aud` includes a value that is not allowed by the rule'],
    ]);
  });

  it('says that a rule on a personal claim cannot be judged', () => {
    const policy = policyOf(rule({ when: 'request.jwt.email == "a"' }));
    const explained = explainLogged(entryOf(policy), policy, () => true);
    expect(explained.gap).toBe('a rule reads content that the entry does not hold');
    expect(explainText(explained)).toContain('signs  cannot be judged: the entry lacks request.jwt.email');
  });

  it('suggests a rule that covers the request', () => {
    const builder = new SuggestionBuilder();
    builder.add(entryOf(PLAIN));
    expect(builder.suggest()).toMatchObject({ rules: 1, uncovered: 0, notes: [] });
  });
});

it('does not take a claim named `__proto__` for absent', () => {
  const policy = policyOf(rule({ when: 'size(request.jwt.user) == 1' }));
  const entry = entryOf(policy, { user: JSON.parse('{"__proto__":"x"}') });
  expect(entry.decision).toBe('allow');
  expect(simulate(policy, entry)).toMatchObject({ nowDenied: 0, lackingContent: 1 });
});
