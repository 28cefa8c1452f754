import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { GROUPS, PEOPLE, QUORUM } from '../../test/fakes/approvals/quorum-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { RuleTable } from '../decide/rule-table.ts';
import { diffPolicies } from '../diff/diff.ts';
import { foundChanges } from '../diff/diff-access.ts';
import { possibleGain } from '../diff/restrictive-change.ts';
import { checkPolicy } from '../load/check.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { Simulation } from '../replay/replay.ts';
import { encodeInputs } from '../replay/replay-inputs.ts';
import { AccessModel } from '../review/access-model.ts';
import { usersOfKey } from '../review/key-users.ts';

const CALLER = 'spiffe://example.org/w';
const SUBJECT = 'spiffe://example.org/user';
const NOW = Date.parse('2027-03-01T12:00Z');
const PAST = '2027-02-01T00:00:00Z';
const SOON = '2027-03-02T00:00:00Z';
const HOME = '10.0.8.7';
const AWAY = '192.0.2.7';
const PLAIN = { id: 'plain', workloads: [CALLER], keys: ['k'], operations: ['sign'] };
const TIED = { ...PLAIN, id: 'tied', networks: ['10.0.8.0/24', '2001:db8:8::/64'] };
const BANNED = { ...PLAIN, id: 'banned', effect: 'deny', networks: ['192.0.2.0/24'] };
const OUTSIDE = `the caller's address ${AWAY} is outside the rule's networks`;
const DELEGATED = {
  attested: { evidence: [], onBehalfOf: { subject: SUBJECT, priorActors: [], evidence: { kind: 'oidc' } } },
};

const file = (rules: object[]) =>
  Buffer.from(JSON.stringify({ version: 1, approvers: PEOPLE, groups: GROUPS, rules }));
const compile = (...rules: object[]) => compilePolicy(file(rules), { hash: '' });
const from = (peerAddress: string, inputs = {}) => ({
  spiffeId: CALLER,
  key: 'k',
  operation: 'sign',
  algorithm: 'ES256',
  decisionInputs: {
    now: NOW,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'message',
    version: 0,
    evidence: [],
    peerAddress,
    ...inputs,
  },
});
const warnings = (...rules: object[]) => {
  const checked = checkPolicy(file(rules));
  expect(checked.issues).toEqual([]);
  return checked.warnings.map(({ message }) => message).join('\n');
};

describe('a decision', () => {
  it.each([
    [HOME, 'allow'],
    [`::ffff:${HOME}`, 'allow'],
    ['2001:db8:8::1', 'allow'],
    ['10.0.9.0', 'deny'],
    ['2001:db8:9::1', 'deny'],
  ])('from %s is %s', (address, effect) => {
    expect(compile(TIED).decide(from(address)).effect).toBe(effect);
  });

  it.each([from(''), from('unix'), { ...from(''), decisionInputs: undefined }])(
    'fails an allow rule and matches a deny rule if the address is unknown',
    (query) => {
      expect(compile({ ...TIED, networks: ['0.0.0.0/0', '::/0'] }).decide(query).effect).toBe('deny');
      expect(compile(PLAIN, BANNED).decide(query)).toMatchObject({ effect: 'deny', rule: 'banned' });
    },
  );

  it('needs every term of a deny rule to deny', () => {
    const policy = compile(PLAIN, { ...BANNED, when: 'request.bytes > 5' });
    const queries = [from(AWAY, { bytes: 9 }), from(AWAY), from(HOME, { bytes: 9 })];
    expect(queries.map((query) => policy.decide(query).effect)).toEqual(['deny', 'allow', 'allow']);
  });

  it("judges a subject's rules by the actor's address", () => {
    const policy = compile(PLAIN, { ...TIED, workloads: [SUBJECT] });
    expect(policy.decide(from(HOME, DELEGATED)).effect).toBe('allow');
    expect(policy.decide(from(AWAY, DELEGATED)).missing).toEqual([`the subject's rule tied: ${OUTSIDE}`]);
  });

  it('only records the address in a dry run', () => {
    expect(compile({ ...TIED, mode: 'observe', until: SOON }).decide(from(AWAY))).toMatchObject({
      effect: 'allow',
      observed: [{ missing: [OUTSIDE] }],
    });
  });

  it("names the caller's address, and no network, in a denial, an explanation and the caller's rules", () => {
    const policy = compile(TIED, { ...BANNED, networks: ['172.16.0.0/12'] });
    const answers = (address: string) => [
      policy.explain(from(address)),
      policy.ownRules(CALLER, from(address).decisionInputs),
    ];
    expect(answers(AWAY)).toMatchObject([
      { missing: [`rule tied: ${OUTSIDE}`], considered: [{ missing: [OUTSIDE] }, { missing: [OUTSIDE] }] },
      [{ missing: [OUTSIDE] }],
    ]);
    expect(JSON.stringify([AWAY, '', '172.17.0.1'].map(answers))).not.toMatch(/10\.0|db8|172\.16|\/\d/);
  });

  it('stays cached for a rule without terms, beside a tied rule for another key', () => {
    const policy = compile(PLAIN, { ...TIED, keys: ['other'] });
    expect(policy.decide(from(HOME))).toBe(policy.decide(from(AWAY)));
  });
});

it.each(['10.0.8.7/24', '::ffff:10.0.8.0/120', 'office'])(
  'refuses a policy with the network %s',
  (network) => {
    for (const rule of [TIED, BANNED]) {
      expect(checkPolicy(file([{ ...rule, networks: ['::1', network] }])).issues).toMatchObject([
        { path: 'rules[0].networks[1]', message: expect.stringContaining(network) },
      ]);
    }
  },
);

it('refuses an empty list of networks', () => {
  expect(checkPolicy(file([{ ...TIED, networks: [] }])).issues).toHaveLength(1);
});

it('binds an approval to the networks of its rule and of deny rules, but not to their spelling', () => {
  const authority = (networks: string[] | undefined, ...others: object[]) =>
    compile({ ...TIED, networks, quorum: QUORUM }, ...others).authorityOf('tied', CALLER, 'k');
  expect(authority(undefined)).not.toContain('networks');
  expect(authority(['2001:DB8:0::/48', HOME])).toBe(authority([`${HOME}/32`, '2001:db8::/48']));
  expect(authority([HOME])).not.toBe(authority([AWAY]));
  expect(authority([HOME], BANNED)).not.toBe(authority([HOME], { ...BANNED, networks: [AWAY] }));
});

describe('a change of networks', () => {
  const judge = (before: object[], after: object[]) => ({
    isRestrictive: possibleGain(readPolicyText(file(before)), readPolicyText(file(after))) === undefined,
    gains: foundChanges(diffPolicies(file(before), file(after)).diff).some(
      ({ change }) => change === 'gains',
    ),
  });
  const RESTRICTS = { isRestrictive: true, gains: false };
  const WIDENS = { isRestrictive: false, gains: true };
  const allowing = (networks) => [{ ...TIED, networks }];
  const denying = (networks) => [PLAIN, { ...BANNED, networks }];

  it.each([
    [undefined, ['0.0.0.0/0', '::/0']],
    [['10.0.0.0/8'], ['10.1.0.0/16']],
    [['10.0.0.0/8', '::1'], ['10.0.0.0/8']],
    [['10.0.0.0/24', '10.0.1.0/24', '10.0.2.0/24'], ['10.0.0.0/23']],
  ])('from %j to %j restricts an allow rule and lifts a deny rule, and the reverse', (wide, narrow) => {
    expect(judge(allowing(wide), allowing(narrow))).toEqual(RESTRICTS);
    expect(judge(allowing(narrow), allowing(wide))).toEqual(WIDENS);
    expect(judge(denying(wide), denying(narrow))).toEqual(WIDENS);
    expect(judge(denying(narrow), denying(wide))).toEqual(RESTRICTS);
  });

  it.each([allowing, denying])('to another place is a gain, and to another spelling is none', (rules) => {
    expect(judge(rules(['::/0']), rules([HOME]))).toEqual(WIDENS);
    expect(judge(rules([HOME]), rules([`${HOME}/32`]))).toEqual(RESTRICTS);
  });
});

describe('policy check', () => {
  const approved = { ...TIED, id: 'approved', quorum: QUORUM };

  it('finds a bypass of a quorum only from a shared address', () => {
    expect(warnings(approved, { ...TIED, networks: [AWAY] })).toBe('');
    const errors = (other: object) => JSON.stringify(checkPolicy(file([approved, other])).issues);
    expect(errors({ ...TIED, networks: [HOME] })).toContain('without its quorum');
    expect(errors({ ...PLAIN, when: `connection.peerAddress == "${HOME}"` })).toContain('without its quorum');
  });

  const withCondition = (text: string) => {
    const when = text.replaceAll('$', 'connection.peerAddress');
    const checked = checkPolicy(file([{ ...PLAIN, when }]));
    return [...checked.issues, ...checked.warnings].map(({ message }) => message).join('\n');
  };

  it.each([
    '$.startsWith("10.0.0.0/24")',
    '!$.contains("2001:db8::/32")',
    '$.endsWith("/24")',
    '$.matches("^10.0.0.0/24")',
    '$.startsWith("10.0.0.*")',
    '$.startsWith("2001:DB8:")',
    '$.startsWith("2001:0db8:")',
    '["10.", "10.0.0.0/24"].exists(n, $.startsWith(n))',
    '"10.0.0.0/24".contains($)',
  ])('says that %s matches no network', (when) => {
    expect(withCondition(when)).toContain('use `networks`');
  });

  it.each([
    '$.startsWith("10.0.0.")',
    '$.startsWith("2001:db8:0:")',
    '$.endsWith("01")',
    '$.matches("^10[.]")',
    'key.name.startsWith("a/1") && $ != ""',
    '["a/1"].exists(n, key.name == n && ["10."].exists(n, $.startsWith(n)))',
  ])('accepts %s without a warning', (when) => {
    expect(withCondition(when)).toBe('');
  });
});

it("shows the networks in a key's access review", () => {
  const abilities = [{ key: 'k', operation: 'sign', algorithms: ['ES256'], rawSigning: false }];
  const model = new AccessModel(readPolicyText(file([TIED, BANNED])).loaded, {
    abilities,
    frozen: [],
    now: NOW,
  });
  expect(usersOfKey(model, 'k')).toMatchObject([
    { conditions: ['from 10.0.8.0/24 or 2001:db8:8::/64', 'unless banned denies it'], stoppedBy: [] },
  ]);
});

it('replays each logged request from its own address', () => {
  const simulation = new Simulation(compile(TIED));
  for (const [leaf, address] of [HOME, AWAY, HOME].entries()) {
    const { spiffeId: subject, decisionInputs, ...request } = from(address);
    const inputs = encodeInputs(decisionInputs);
    simulation.add({ ...request, kind: 'key-use', decision: 'allow', leaf, time: SOON, subject, inputs });
  }
  expect(simulation.report()).toMatchObject({
    stillAllowed: 2,
    flips: [{ change: 'now denied', entries: [1], why: expect.stringContaining(OUTSIDE) }],
  });
});

describe('whether only the address caused a denial', () => {
  it.each<[string, boolean, object[], object]>([
    ['outside an allow rule', true, [TIED], from(AWAY)],
    ['an unknown address', true, [TIED], from('')],
    ['inside a deny rule', true, [PLAIN, BANNED], from(AWAY)],
    ['outside a rule with a quorum', true, [{ ...TIED, quorum: QUORUM }], from(AWAY)],
    ["outside the subject's rule", true, [PLAIN, { ...TIED, workloads: [SUBJECT] }], from(AWAY, DELEGATED)],
    ['an allowed request', false, [TIED], from(HOME)],
    ['another operation', false, [TIED], { ...from(AWAY), operation: 'verify' }],
    ['another key', false, [TIED], { ...from(AWAY), key: 'other' }],
    ['a frozen rule', false, [TIED], { ...from(AWAY), frozenRules: new Set(['tied']) }],
    ['a false condition too', false, [{ ...TIED, when: 'request.bytes > 5' }], from(AWAY)],
    ['a deny rule alone', false, [BANNED], from(AWAY)],
    ['networks that are all denied', false, [TIED, { ...BANNED, networks: TIED.networks }], from(AWAY)],
    ['a subject without a rule', false, [TIED], from(AWAY, DELEGATED)],
  ])('%s: %s', (_, expected, rules, query) => {
    expect(compile(...rules).isDeniedOnlyByAddress(query)).toBe(expected);
  });
});

describe('where a workload works', () => {
  const other = { ...PLAIN, id: 'other', keys: ['other'] };
  const stopped = { ...PLAIN, id: 'stopped', effect: 'deny', keys: ['**'], operations: ['all'] };
  const everything = { ...BANNED, keys: ['**'], operations: ['all'] };

  it.each<[string, object[]]>([
    ['no rule', []],
    ['a rule without networks', [PLAIN]],
    ['a rule that is denied everywhere', [PLAIN, stopped]],
    ['one rule without networks', [TIED, other]],
    ['a dry run', [{ ...TIED, mode: 'observe', until: SOON }]],
    ['a key that the deny rule leaves', [PLAIN, other, BANNED]],
    ['an operation that it leaves', [{ ...PLAIN, operations: ['sign', 'verify'] }, BANNED]],
    ['an algorithm that it leaves', [PLAIN, { ...BANNED, algorithms: ['ES256'] }]],
    ['a deny rule with a condition', [PLAIN, { ...BANNED, when: 'request.bytes > 5' }]],
    ['a deny rule with a window', [PLAIN, { ...BANNED, windows: [{ days: 'mon', zone: 'UTC' }] }]],
    ['an expired deny rule', [PLAIN, { ...BANNED, 'not-after': PAST }]],
    ['a future deny rule', [PLAIN, { ...BANNED, 'not-before': SOON }]],
    [
      'an emergency exception',
      [
        { ...PLAIN, emergency: true },
        { ...BANNED, 'except-emergency': true },
      ],
    ],
    ['random bytes', [{ ...other, keys: undefined, operations: ['random'] }, PLAIN, everything]],
  ])('is everywhere with %s', (_, rules) => {
    const policy = compile(...rules);
    expect([HOME, AWAY, ''].map((address) => policy.worksFrom(CALLER, address, NOW))).toEqual([
      true,
      true,
      true,
    ]);
  });

  it.each<[string, object[]]>([
    ['a tied rule', [TIED]],
    ["another workload's rule without networks", [TIED, { ...other, workloads: [SUBJECT] }]],
    ['a deny rule', [PLAIN, BANNED]],
    ['a deny rule that has begun', [PLAIN, { ...BANNED, 'not-before': PAST, 'not-after': SOON }]],
    ['a deny rule for everything', [PLAIN, { ...other, operations: ['decrypt', 'decrypt-raw'] }, everything]],
    [
      'a deny rule for each key',
      [{ ...PLAIN, keys: ['k', 'l/*'] }, BANNED, { ...BANNED, id: 'b', keys: ['l/**'] }],
    ],
    ['an expired rule without networks', [TIED, { ...other, 'not-after': PAST }]],
    ['a rule without networks that is denied', [TIED, other, { ...stopped, keys: ['other'] }]],
    ['a dry run that has ended', [{ ...TIED, mode: 'observe', until: PAST }]],
    ['a tied rule that is denied for now', [TIED, stopped]],
  ])('is only at home with %s', (_, rules) => {
    const policy = compile(...rules);
    expect([HOME, AWAY, ''].map((address) => policy.worksFrom(CALLER, address, NOW))).toEqual([
      true,
      false,
      false,
    ]);
  });
});

it('finds that a workload without `networks` works anywhere, without reading its rules', () => {
  const policy = compile(PLAIN, { ...TIED, workloads: [SUBJECT] });
  const read = vi.spyOn(RuleTable.prototype, 'rule');
  onTestFinished(() => read.mockRestore());
  expect(policy.worksFrom(CALLER, AWAY, NOW)).toBe(true);
  expect(read).not.toHaveBeenCalled();
  expect(policy.worksFrom(SUBJECT, AWAY, NOW)).toBe(false);
});
