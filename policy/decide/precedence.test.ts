import { describe, expect, it } from 'vitest';
import { ANNA, BEN, person } from '../../test/fakes/approvals/quorum-policy.ts';
import { id, ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import type { DecisionInputs, KeyUseQuery } from '../decision.ts';
import { loadPolicy } from '../load/load.ts';
import { PolicyReplayer } from '../replay/replay-player.ts';
import { compileLoadedPolicy } from './compile.ts';
import { overlappingRules, overlapsOf } from './tenant-overlaps.ts';

const NOON = Date.parse('2026-11-23T12:00:00Z');
const limit = (max: number) => ({ limits: [{ max, per: '1h', by: 'key' }] });
const quorum = (of: string, more: object = {}) => ({ quorum: { approvals: 1, of, within: '1h', ...more } });
const VOTES = quorum('security');
const OWN_VOTES = quorum('shop.leads');
const AT_NIGHT = { windows: [{ from: '00:00', to: '06:00', zone: 'UTC' }] };
const JWT = { operations: ['sign-jwt'] };
const GUARD = { ...JWT, guards: [{ unique: 'request.jwt.payout' }] };

function compile(platform: object | object[], shop: object | object[], lasting?: string[]) {
  const bytes = withTenants({
    platform: {
      approvers: [person('anna', ANNA)],
      groups: { security: ['anna'] },
      rules: [platform].flat().map((terms) => ruleOf('shop', { id: 'hidden', keys: ['*/k'], ...terms })),
    },
    shop: {
      approvers: [person('shop.ben', BEN)],
      groups: { 'shop.leads': ['shop.ben'] },
      rules: [shop].flat().map((terms) => ruleOf('shop', terms)),
    },
  });
  return compileLoadedPolicy({ ...loadPolicy(bytes), lasting: lasting && new Set(lasting) }, 'h');
}

const query = (inputs: Partial<DecisionInputs> = {}, more: Partial<KeyUseQuery> = {}): KeyUseQuery => ({
  spiffeId: id('shop/api'),
  operation: 'sign',
  key: 'shop/k',
  algorithm: 'ES256',
  decisionInputs: {
    now: NOON,
    clockDoubtMs: 0,
    bytes: 32,
    content: 'message',
    version: 0,
    evidence: ['x509-svid'],
    peerAddress: '10.0.0.7',
    ...inputs,
  },
  ...more,
});
const jwt = (facts: object) =>
  query({ content: 'typed', typed: { type: 'jwt', facts: { ...facts } } }, { operation: 'sign-jwt' });
const URGENT = query({ isEmergency: true, context: { reason: 'outage' } });

/** Returns the effects of three equal requests. */
function thrice(policy: ReturnType<typeof compile>, asked = query(), isApproved = false): string {
  const player = new PolicyReplayer(policy);
  return [1, 2, 3].map(() => player.play(asked, { isApproved }).effect).join(' ');
}

describe("a tenant's rule", () => {
  it.each([
    ['quorum', VOTES, {}, query(), 'pending pending pending'],
    ['limit', limit(2), {}, query(), 'allow allow deny'],
    ['window', AT_NIGHT, {}, query(), 'deny deny deny'],
    ['guard', GUARD, JWT, jwt({ payout: 'a' }), 'allow deny deny'],
  ])(
    "does not void the platform's %s, unless that overlap lasts",
    (_name, platform, shop, asked, effects) => {
      expect(thrice(compile(platform, shop), asked)).toBe(effects);
      expect(thrice(compile(platform, shop, ['shop.signs']), asked)).toBe('allow allow allow');
      expect(thrice(compile({ ...platform, alternatives: ['shop.signs'] }, shop), asked)).toBe(
        'allow allow allow',
      );
    },
  );

  it.each([{ emergency: true }, quorum('shop.leads', { emergency: true })])(
    'is no way around it with %j',
    (terms) => {
      const rules = (more: object) => compile({ ...VOTES, ...more }, terms).decide(URGENT).alternatives;
      expect(rules({})).toMatchObject([{ rule: 'hidden', quorum: { groups: ['security'] } }]);
      expect(rules({ alternatives: ['shop.signs'] })).toMatchObject([
        { rule: 'hidden' },
        { rule: 'shop.signs' },
      ]);
    },
  );

  const BANK = { ...JWT, jwt: { audiences: ['bank'], maxLifetime: '1m' } };
  it.each([
    ['is frozen', {}, query({}, { frozenRules: new Set(['hidden']) })],
    ['is stale', { freshness: '5s' }, query({}, { viewAgeMs: 6000 })],
    ['lacks evidence', { evidence: { has: ['tpm'] } }, query()],
    ['lacks a context', { context: { require: ['ticket'] } }, query()],
    ['is for another network', { networks: ['192.0.2.0/24'] }, query()],
    ['has a condition that fails', { when: 'claims.east.ref == "main"' }, query()],
    ['cannot show a digest', {}, query({ content: 'digest' })],
    ['may have expired', { 'not-after': '2026-11-01T00:00:00Z' }, query({ clockDoubtMs: 5000 })],
    ['may be for its algorithm', { algorithms: ['ES384'] }, query({}, { algorithm: '' })],
    ['allows a shorter lifetime', BANK, jwt({ aud: ['bank'], lifetime: 61n })],
    ['allows one of its audiences', BANK, jwt({ aud: ['shop', 'bank'], lifetime: 1n })],
    ['needs an audience', BANK, jwt({ lifetime: 1n })],
  ])("serves nothing if the platform's rule %s", (_name, terms, asked) => {
    const denial = compile({ ...VOTES, ...terms }, { operations: [asked.operation] }).decide(asked);
    expect(denial.effect).toBe('deny');
    expect(denial.missing?.at(-1)).toContain('rule shop.signs: a rule of the platform covers this request');
    expect(JSON.stringify(denial)).not.toContain('hidden');
  });

  it.each([
    ['has a false condition', { when: 'request.bytes > 100' }, query()],
    ['has expired', { 'not-after': '2026-11-01T00:00:00Z' }, query()],
    ['has not begun', { 'not-before': '2026-12-01T00:00:00Z' }, query()],
    ['is for another algorithm', { algorithms: ['ES384'] }, query()],
    ['is for another audience', BANK, jwt({ aud: ['shop'], lifetime: 1n })],
    ['is for emergencies', { emergency: true }, query()],
    ['is a dry run', { keys: ['shop/k'], mode: 'observe', until: '2026-11-24T00:00:00Z' }, query()],
    ['limits verification', { operations: ['verify'] }, query({}, { operation: 'verify' })],
  ])("serves if the platform's rule %s", (_name, terms, asked) => {
    const policy = compile({ ...limit(1), ...terms }, { operations: [asked.operation] });
    expect(thrice(policy, asked)).toBe('allow allow allow');
  });

  it("stops serving a waiting request once the platform's rule begins", () => {
    const begins = { ...VOTES, 'not-before': new Date(NOON + 1000).toISOString() };
    const [allowance] = compile(begins, {}).decide(query()).alternatives ?? [];
    expect([allowance?.isOpenAt(NOON + 1, 0), allowance?.isOpenAt(NOON + 1000, 0)]).toEqual([true, false]);
  });

  it("is explained without the platform's ids", () => {
    const { closedWindows, considered } = compile(AT_NIGHT, {}).explain(query());
    expect(closedWindows).toEqual([expect.stringMatching(/^the platform's rule: its time window is closed/)]);
    expect(considered[1]).toMatchObject({
      matched: false,
      missing: ['a rule of the platform covers this request, and does not list this rule in `alternatives`'],
    });
  });
});

describe("a tenant's terms", () => {
  it.each([
    ['quorum', OWN_VOTES, query(), 'pending pending pending'],
    ['limit', limit(1), query(), 'allow deny deny'],
    ['window', AT_NIGHT, query(), 'deny deny deny'],
    ['guard', GUARD, jwt({ payout: 'a' }), 'allow deny deny'],
  ])(
    "the platform's rule does not void its %s, unless that overlap lasts",
    (_name, terms, asked, effects) => {
      const operations = [asked.operation];
      expect(thrice(compile({ operations }, terms), asked)).toBe(effects);
      expect(thrice(compile({ operations, ...limit(100) }, terms), asked)).toBe(effects);
      expect(thrice(compile({ operations }, terms, ['shop.signs']), asked)).toBe('allow allow allow');
    },
  );

  it("hold together with the platform's", () => {
    expect(thrice(compile(limit(2), OWN_VOTES), query(), true)).toBe('allow allow deny');
    expect(thrice(compile(VOTES, limit(1)), query(), true)).toBe('allow deny deny');
    expect(compile(limit(2), OWN_VOTES).decide(query()).alternatives).toMatchObject([
      { rule: 'shop.signs', joined: ['hidden'] },
    ]);
  });

  it("do not stop the platform's emergency rule", () => {
    expect(compile({ emergency: true }, AT_NIGHT).decide(URGENT).rule).toBe('hidden');
  });

  it("keep the tenant's own alternatives, within the platform's limit", () => {
    const shop = [
      { ...OWN_VOTES, alternatives: ['shop.few'] },
      { id: 'shop.few', ...limit(1), alternatives: ['shop.signs'] },
    ];
    expect(thrice(compile(limit(2), shop))).toBe('allow pending pending');
    expect(thrice(compile(limit(2), shop), query(), true)).toBe('allow allow deny');
  });

  it("yield to the platform's approvers if both files declare it", () => {
    const shop = [{ ...limit(1), alternatives: ['shop.more'] }, { id: 'shop.more' }];
    const policy = compile({ ...VOTES, alternatives: ['shop.signs'] }, shop);
    expect(thrice(policy)).toBe('allow pending pending');
    expect(thrice(policy, query(), true)).toBe('allow allow allow');
  });

  it('hold if only the platform names the rule', () => {
    const alternatives = ['shop.signs'];
    const naming = { ...VOTES, alternatives };
    expect(thrice(compile(naming, limit(1)), query(), true)).toBe('allow deny deny');
    expect(thrice(compile(naming, AT_NIGHT), query(), true)).toBe('deny deny deny');
    expect(compile(naming, OWN_VOTES).decide(query()).alternatives).toMatchObject([{ rule: 'shop.signs' }]);
    expect(thrice(compile({ ...limit(9), alternatives }, OWN_VOTES))).toBe('pending pending pending');
    expect(thrice(compile({ ...limit(9), alternatives }, limit(1)))).toBe('allow deny deny');
  });

  it('are charged for a migration whose other half only the platform limits', () => {
    const policy = compile(
      { operations: ['decrypt-raw', 're-encrypt'], ...limit(9) },
      { operations: ['re-encrypt'], ...limit(1) },
    );
    const migration = query({ isRawMigration: true }, { operation: 're-encrypt', algorithm: 'A256GCM' });
    expect(thrice(policy, migration)).toBe('allow deny deny');
  });
});

describe('two quorums', () => {
  it('need the seats of both, and the stricter of each setting', () => {
    const platform = quorum('security', { uses: 5, blind: true, wait: '1m', covers: 'rule' });
    const shop = quorum('shop.leads', { uses: 2, within: '10m' });
    expect(compile(platform, shop).decide(query()).alternatives).toMatchObject([
      {
        rule: 'hidden',
        joined: ['shop.signs'],
        quorum: {
          approvals: 2,
          all: [{ groups: ['security'] }, { groups: ['shop.leads'] }],
          uses: 2,
          blind: false,
          covers: 'act',
          waitMs: 60_000,
          withinMs: 600_000,
        },
      },
    ]);
  });

  it.each([
    [{ wait: '30m' }, { within: '10m' }],
    [{}, { covers: 'manifest' }],
  ])('deny if one approval cannot meet both: %j and %j', (platform, shop) => {
    expect(compile(quorum('security', platform), quorum('shop.leads', shop)).decide(query())).toMatchObject({
      effect: 'deny',
      missing: [expect.stringContaining('one approval cannot meet both quorums')],
    });
  });
});

describe("a tenant's rule for `decrypt-raw`", () => {
  const raw = { operations: ['decrypt-raw'] };
  const decrypt = { operations: ['decrypt'], ...quorum('security', { covers: 'rule' }) };
  const asked = query({ content: 'ciphertext' }, { operation: 'decrypt-raw', algorithm: 'RSA-OAEP-256' });

  it.each([{}, { when: 'has(request.encryption)' }, { when: 'request.operation == "decrypt"' }])(
    "cannot read what the platform's quorum guards for `decrypt` with %j",
    (more) => {
      expect(compile({ ...decrypt, ...more }, raw).decide(asked).effect).toBe('deny');
    },
  );

  it('serves if that rule names it, or is about other keys, or if the overlap lasts', () => {
    const own = 'shop.signs';
    const policies = [
      compile({ ...decrypt, alternatives: [own] }, raw),
      compile({ ...decrypt, when: 'key.name == "shop/other"' }, raw),
      compile(decrypt, raw, [own]),
    ];
    expect(policies.map((policy) => policy.decide(asked).effect)).toEqual(['allow', 'allow', 'allow']);
  });

  it('is among the overlaps that last from an upgrade', () => {
    const bytes = withTenants({
      platform: { rules: [ruleOf('shop', { id: 'hidden', operations: ['decrypt'], ...limit(5) })] },
      shop: { rules: [ruleOf('shop', raw)] },
    });
    const loaded = loadPolicy(bytes);
    expect([...overlapsOf(loaded, overlappingRules(loaded))]).toEqual([
      { tenantRule: 'shop.signs', platformRule: 'hidden', isPlatformStricter: true },
    ]);
  });
});
