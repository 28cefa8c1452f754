import { expect, it } from 'vitest';
import { parseSimulatedFacts } from '../condition/simulated-facts.ts';
import { compilePolicy } from '../decide/compile.ts';
import { encodeInputs } from '../replay/replay-inputs.ts';
import { SuggestionBuilder } from '../replay/suggest.ts';

const W = 'spiffe://example.org/ci';
const operation = 'sign-ssh-certificate';
const compile = (text: string) => compilePolicy(new TextEncoder().encode(text), { hash: '' });
const rule = (more: string, operations = operation) =>
  `\n  - { id: r${more.length}, workloads: ["${W}"], keys: ["**"], operations: [${operations}], ${more} }`;
const policy = (...rules: string[]) => compile(`version: 1\nrules:${rules.join('')}`);
const ssh = (more = '') => rule(`ssh: { principals: [deploy, "ci-*"], maxLifetime: 1h, ${more} }`);

function query(more: object) {
  const parsed = parseSimulatedFacts('ssh', { principals: ['deploy'], lifetime: 3600, ...more }, 0);
  if (!parsed.ok) throw new Error(JSON.stringify(parsed.problems));
  const decisionInputs = {
    now: 1_700_000_000_000,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'typed',
    version: 0,
    evidence: ['x509-svid'],
    peerAddress: '',
    typed: { type: 'ssh', facts: parsed.facts },
  } as const;
  return { spiffeId: W, key: 'ssh/ca', operation, algorithm: 'ES256', decisionInputs } as const;
}

const FORCED = 'criticalOptions: [force-command=backup, "force-command=ls *", "source-address=*"]';
const forced = (command: string) => ({
  criticalOptions: { 'force-command': command, 'source-address': '::1' },
});

it.each([
  ['', {}],
  ['', { principals: ['deploy', 'ci-7'] }],
  ['types: [host]', { type: 'host' }],
  ['keyIds: ["job-*"]', { keyId: 'job-7' }],
  ['extensions: [permit-pty, "a@b=*"]', {}],
  ['extensions: [permit-pty, "a@b=*"]', { extensions: { 'permit-pty': '', 'a@b': 'c' } }],
  [FORCED, forced('backup')],
])('an SSH rule with {%s} allows a certificate request with %j', (more, facts) => {
  expect(policy(ssh(more)).decide(query(facts)).effect).toBe('allow');
});

it.each([
  ['', { principals: [] }, '`principals` is missing'],
  ['', { principals: ['deploy', 'root'] }, '`principals` includes'],
  ['', { lifetime: 3601 }, 'lifetime is over 1h'],
  ['', { type: 'host' }, '`types`'],
  ['types: [host]', {}, '`types`'],
  ['', { keyId: 'someone' }, '`keyIds`'],
  ['', { extensions: { 'permit-pty': '' } }, '`extensions`'],
  ['extensions: ["a@b=c"]', { extensions: { 'a@b': 'd' } }, '`extensions`'],
  ['extensions: ["a@b"]', { extensions: { 'a@b': 'd' } }, '`extensions`'],
  ['', { criticalOptions: { 'force-command': 'sh' } }, '`criticalOptions`'],
  [FORCED, forced('ls ; sh'), '`criticalOptions`'],
  [FORCED, { criticalOptions: { 'source-address': '::1' } }, '`force-command` is missing'],
])('an SSH rule with {%s} denies a certificate request with %j', (more, facts, gap) => {
  const { effect, considered } = policy(ssh(more)).explain(query(facts));
  expect(effect).toBe('deny');
  expect(considered[0]?.missing).toEqual([expect.stringContaining(gap)]);
});

it('rules for other operations do not allow SSH certificates', () => {
  const others = policy(rule('', 'sign, sign-jwt, sign-dsse'));
  expect(others.decide(query({})).effect).toBe('deny');
});

it('an allow rule must state principals and a lifetime', () => {
  expect(() => policy(rule(''))).toThrow('add `ssh` with `principals` and `maxLifetime`');
  expect(() => policy(rule('ssh: { principals: [a] }'))).toThrow('maxLifetime');
  expect(() => policy(rule('ssh: { principals: [], maxLifetime: 1h }'))).toThrow('principals');
  expect(() => policy(rule('ssh: { principals: [a], maxLifetime: 1h }', 'sign'))).toThrow('applies only to');
});

it("a deny rule's condition can test the certificate's extensions and lifetime through `request.ssh`", () => {
  const when = '"permit-pty" in request.ssh.extensions && request.ssh.lifetime > duration("5m")';
  const both = policy(ssh('extensions: [permit-pty]'), rule(`effect: deny, when: '${when}'`));
  const extensions = { 'permit-pty': '' };
  expect(both.decide(query({ extensions })).effect).toBe('deny');
  expect(both.decide(query({ extensions, lifetime: 300 })).effect).toBe('allow');
});

it('`policy suggest` allows only the SSH certificates seen in the audit log, and reports those whose fields were not recorded', () => {
  const seen = [
    {},
    {},
    { ...forced('echo "a" # b'), keyId: 'job', extensions: { 'permit-pty': '' }, lifetime: 90 },
  ];
  const large = { principals: Array.from({ length: 200 }, (_, i) => `principal-${i}`) };
  const builder = new SuggestionBuilder();
  for (const [leaf, facts] of [...seen, large].entries()) {
    const { key, algorithm, decisionInputs } = query(facts);
    const use = { kind: 'key-use', decision: 'allow', subject: W, operation, key, algorithm };
    builder.add({ ...use, leaf, time: '2026-01-01T00:00:00.000Z', inputs: encodeInputs(decisionInputs) });
  }
  const { yaml, rules, uncovered, notes } = builder.suggest();
  expect({ rules, uncovered }).toEqual({ rules: 2, uncovered: 1 });
  expect(notes).toEqual([expect.stringContaining('add a rule with `ssh`')]);
  for (const facts of seen) expect(compile(yaml).decide(query(facts)).effect).toBe('allow');
  for (const facts of [{ principals: ['root'] }, { lifetime: 3601 }])
    expect(compile(yaml).decide(query(facts)).effect).toBe('deny');
});
