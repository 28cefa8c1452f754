import { describe, expect, it } from 'vitest';
import { policyBytes } from '../../test/fakes/policy/rule-lines.ts';
import type { KeyUseQuery, MethodQuery, PolicySet } from '../decision.ts';
import { checkPolicy } from '../load/check.ts';
import { loadPolicy, type PolicyOptions } from '../load/load.ts';
import { explainRequest, explainText } from '../replay/explain.ts';
import { PolicyError } from '../source/source-issue.ts';
import { compileLoadedPolicy, compilePolicy } from './compile.ts';

const policySet = (text: string, options: PolicyOptions = {}): PolicySet =>
  compilePolicy(policyBytes(text), { file: 'policy.yaml', hash: 'sha256:test', ...options });

const asks = (
  spiffeId: string,
  operation: KeyUseQuery['operation'],
  key: string,
  algorithm = '',
): KeyUseQuery => ({ spiffeId, operation, key, algorithm });

const API = 'spiffe://example.org/ns/payments/sa/api';
const ALICE = 'spiffe://example.org/operator/alice';
const BOB = 'spiffe://example.org/auditor/bob';

const policy = `
version: 1
roles:
  - id: auditors
    members: ["spiffe://example.org/auditor/*"]
    allow: { methods: [Audit.Query, Audit.GetEntry], scope: { trustDomains: [example.org], keys: ["payments/**"] } }
rules:
  - id: payments-sign
    workloads: ["spiffe://example.org/ns/payments/sa/*"]
    keys: ["payments/*"]
    operations: [sign, verify]
    algorithms: [ES256, EdDSA]
  - id: not-the-old-key
    effect: deny
    workloads: ["spiffe://example.org/**"]
    keys: ["payments/old"]
    operations: [sign]
  - id: everything-of-lab
    workloads: ["spiffe://example.org/lab"]
    keys: ["**"]
    operations: [sign, verify, encrypt, decrypt, mac, verify-mac, generate-data-key]
  - id: dice
    workloads: ["spiffe://example.org/ns/payments/sa/api"]
    operations: [random]
`;

describe('policy decisions on key use', () => {
  const set = policySet(policy);

  it.each([
    [
      'allows a request that matches a rule',
      asks(API, 'sign', 'payments/jwt', 'ES256'),
      'allow',
      'payments-sign',
    ],
    ['reads EdDSA as Ed25519', asks(API, 'sign', 'payments/jwt', 'EdDSA'), 'allow', 'payments-sign'],
    ['denies an algorithm that no rule lists', asks(API, 'sign', 'payments/jwt', 'RS256'), 'deny', ''],
    ['denies a request without an algorithm', asks(API, 'sign', 'payments/jwt'), 'deny', ''],
    [
      'denies an operation that no rule grants to the caller',
      asks(API, 'decrypt', 'payments/jwt', 'ES256'),
      'deny',
      '',
    ],
    [
      'denies a key that no rule grants to the caller',
      asks(API, 'sign', 'treasury/jwt', 'ES256'),
      'deny',
      '',
    ],
    [
      'denies a workload that no rule matches',
      asks('spiffe://example.org/ns/x/sa/api', 'sign', 'payments/jwt', 'ES256'),
      'deny',
      '',
    ],
    [
      'denies another trust domain',
      asks('spiffe://evil.org/ns/payments/sa/api', 'sign', 'payments/jwt', 'ES256'),
      'deny',
      '',
    ],
    ['lets an explicit deny win', asks(API, 'sign', 'payments/old', 'ES256'), 'deny', 'not-the-old-key'],
    [
      'applies a deny rule only to its own operations',
      asks(API, 'verify', 'payments/old', 'ES256'),
      'allow',
      'payments-sign',
    ],
    ['allows a request for random bytes, which names no key', asks(API, 'random', ''), 'allow', 'dice'],
    ['denies a request for random bytes that names a key', asks(API, 'random', 'payments/jwt'), 'deny', ''],
    ['denies a signing request that names no key', asks(API, 'sign', '', 'ES256'), 'deny', ''],
    [
      'denies the broker’s reserved keys, even under **',
      asks('spiffe://example.org/lab', 'sign', 'lastmile/log', 'Ed25519'),
      'deny',
      '',
    ],
    [
      'denies the reserved key name `lastmile`, even under **',
      asks('spiffe://example.org/lab', 'sign', 'lastmile', 'Ed25519'),
      'deny',
      '',
    ],
    ['denies an invalid key name', asks('spiffe://example.org/lab', 'sign', 'a//b', 'ES256'), 'deny', ''],
    [
      'denies an invalid SPIFFE ID',
      asks('spiffe://example.org/ns//sa/api', 'sign', 'payments/jwt', 'ES256'),
      'deny',
      '',
    ],
    [
      'denies a trust domain as a caller',
      asks('spiffe://example.org', 'sign', 'payments/jwt', 'ES256'),
      'deny',
      '',
    ],
    ['denies an unknown operation', asks(API, 'toString' as 'sign', 'payments/jwt', 'ES256'), 'deny', ''],
  ] as const)('%s', (_, query, effect, rule) => {
    // Decide twice: the second result comes from the cache.
    for (let i = 0; i < 2; i++)
      expect(set.decide(query)).toEqual({ effect, rule, policyHash: 'sha256:test' });
    const explained = set.explain(query);
    expect([explained.effect, explained.rule]).toEqual([effect, rule]);
    expect(explained.considered.find((verdict) => verdict.rule === rule)?.matched ?? false).toBe(rule !== '');
    // A deny without a rule means that none matched.
    if (rule === '') expect(explained.considered.filter((verdict) => verdict.matched)).toEqual([]);
  });

  it('does not let a caller slip past a deny rule by not naming the algorithm', () => {
    const denies = policySet(`
version: 1
rules:
  - {id: a, workloads: ["spiffe://example.org/w"], keys: [k], operations: [sign]}
  - {id: d, effect: deny, workloads: ["spiffe://example.org/w"], keys: [k], operations: [sign], algorithms: [RS256]}
`);
    const w = 'spiffe://example.org/w';
    expect(denies.decide(asks(w, 'sign', 'k', 'ES256')).effect).toBe('allow');
    for (const algorithm of ['RS256', '', 'rs256', 'RS256 ']) {
      expect(denies.decide(asks(w, 'sign', 'k', algorithm)).rule).toBe('d');
    }
    expect(denies.usableOperations(w, 'k')).toEqual(['sign']);
  });

  it('explains why each rule did not match', () => {
    const { considered } = set.explain(asks(API, 'decrypt', 'treasury/x', 'RS256'));
    expect(considered.map((verdict) => verdict.rule)).toEqual([
      'payments-sign',
      'not-the-old-key',
      'everything-of-lab',
      'dice',
    ]);
    expect(considered[0]?.missing).toEqual([
      'key does not match',
      'operation decrypt is not among sign, verify',
      'algorithm RS256 is not among ES256, Ed25519',
    ]);
    const text = explainText(explainRequest(set, asks(API, 'sign', 'payments/old', 'ES256')));
    expect(text).toContain('deny, by the rule not-the-old-key');
    expect(text).toMatch(/deny {2}not-the-old-key {2}matches\n {2}allow payments-sign {2}matches/);
  });

  it('lists the operations that a caller may use on a key', () => {
    expect(set.usableOperations(API, 'payments/jwt')).toEqual(['sign', 'verify']);
    expect(set.usableOperations(API, 'payments/old')).toEqual(['verify']);
    expect(set.usableOperations(API, 'treasury/jwt')).toEqual([]);
    expect(set.usableOperations('spiffe://example.org/lab', 'lastmile/log')).toEqual([]);
    expect(set.usableOperations(API, '')).toEqual(['random']);
    expect(set.usableOperations('nonsense', 'payments/jwt')).toEqual([]);
  });

  it('denies everything under an empty policy', () => {
    const empty = policySet('version: 1');
    expect(empty.ruleCount).toBe(0);
    expect(empty.decide(asks(API, 'sign', 'a', 'ES256')).effect).toBe('deny');
    expect(empty.decideMethod({ spiffeId: ALICE, method: 'Admin.GetStatus' }).effect).toBe('deny');
    expect(explainText(explainRequest(empty, asks(API, 'sign', 'a')))).toContain('the policy has no rules');
  });
});

describe('separate load and compile steps', () => {
  it('compiles a loaded policy after structuredClone', () => {
    const loaded = structuredClone(loadPolicy(policyBytes(policy), { administrators: [ALICE] }));
    const set = compileLoadedPolicy(loaded, 'sha256:test');
    expect(set.decide(asks(API, 'sign', 'payments/jwt', 'ES256')).rule).toBe('payments-sign');
    expect(set.decideMethod({ spiffeId: ALICE, method: 'Admin.GetStatus' }).rule).toBe('administrators');
  });

  it('refuses to compile a policy with load errors', () => {
    expect(() => compileLoadedPolicy(loadPolicy(policyBytes('version: 2')), '')).toThrow(PolicyError);
  });
});

describe('policy decisions on Admin and Audit methods', () => {
  const set = policySet(policy, { administrators: [ALICE] });
  const may = (spiffeId: string, method: string): string =>
    set.decideMethod({ spiffeId, method } satisfies MethodQuery).rule;

  it('gives administrators all of Admin and Audit, unscoped', () => {
    expect(may(ALICE, 'Admin.CreateKey')).toBe('administrators');
    expect(set.decideMethod({ spiffeId: ALICE, method: 'Audit.Query' })).toEqual({
      effect: 'allow',
      rule: 'administrators',
      policyHash: 'sha256:test',
      scope: undefined,
    });
  });

  it("allows a role's member to call its API methods, and returns the trust domains and keys that the role is limited to", () => {
    expect(set.decideMethod({ spiffeId: BOB, method: 'Audit.Query' }).scope).toEqual({
      trustDomains: ['example.org'],
      keys: ['payments/**'],
    });
  });

  it.each([
    [BOB, 'Audit.ReadTile'],
    [BOB, 'Admin.GetStatus'],
    [API, 'Audit.Query'],
    [ALICE, 'KeyUse.Sign'],
    [ALICE, 'Admin.NoSuchMethod'],
    [ALICE, 'Admin.*'],
    [ALICE, ''],
    [`${ALICE}/x`, 'Admin.GetStatus'],
    ['spiffe://example.org', 'Admin.GetStatus'],
    ['', 'Admin.GetStatus'],
  ])('denies the caller %s the method %s, which no role grants to it', (spiffeId, method) => {
    expect(may(spiffeId, method)).toBe('');
  });
});

describe('warnings', () => {
  it('summarises a valid policy without warnings', () => {
    expect(checkPolicy(policyBytes(policy), { administrators: [ALICE] })).toEqual({
      issues: [],
      warnings: [],
      summary: { allowRules: 3, denyRules: 1, roles: 1 },
    });
  });
});
