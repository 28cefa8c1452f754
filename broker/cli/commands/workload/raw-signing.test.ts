// @module-tag heavy

import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { anyGain } from '../../../../policy/diff/any-gain.ts';
import { diffPolicyTexts } from '../../../../policy/diff/diff.ts';
import { checkPolicy } from '../../../../policy/load/check.ts';
import { readPolicyText } from '../../../../policy/load/policy-text.ts';
import { TYPED_OPERATIONS } from '../../../../policy/operations.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { policyHash } from '../../../server/policy/history.ts';
import { policyDrift } from '../../reports/posture/policy-drift.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const POLICY = cli.path('.lastmile/policy.yaml');
const BILLING = 'spiffe://example.org/billing';
const WILDCARD = { id: 'wildcard', workloads: [BILLING], keys: ['a/*'], operations: ['sign'] };
const MINTER = {
  id: 'workload.minter.a.b',
  workloads: ['spiffe://example.org/workload/minter'],
  keys: ['a/b'],
  operations: ['sign-jwt'],
};
const NONE = { lines: [], isIncomplete: false };
const run = (line: string) => cli.run(line.split(' '));
const active = () => readFileSync(POLICY);
const listOf = (rules: object[]) =>
  `rules:\n${rules.map((rule) => `  - ${JSON.stringify(rule)}\n`).join('')}`;
const activate = (...rules: object[]) => writeFileSync(POLICY, `version: 1\n${listOf(rules)}`);

function hasKeys(rawSigningByKey: Record<string, boolean>) {
  const version = { state: 'active', purpose: 'sign', algorithms: ['ES256'] };
  const keys = Object.entries(rawSigningByKey).map(([key, rawSigning]) => ({ ...version, key, rawSigning }));
  cli.answers('ListKeyVersions', { keys });
}

async function succeed(line: string) {
  const { code, out, err } = await run(`${line} --json`);
  expect(code, err).toBe(0);
  return JSON.parse(out);
}
const remove = () => succeed('workload remove minter');

function allowsSign(key: string, spiffeId = BILLING): boolean {
  const policy = compilePolicy(active(), { hash: '' });
  return policy.decide({ spiffeId, key, operation: 'sign', algorithm: 'ES256' }).effect === 'allow';
}

beforeEach(() => {
  writeFileSync(
    cli.path('.lastmile/lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  const profile = { spiffeId: MINTER.workloads[0], workloadApi: true };
  writeFileSync(cli.path('.lastmile/client/minter.json'), JSON.stringify(profile));
  activate(WILDCARD, MINTER);
  hasKeys({ 'a/b': false });
  cli.answersPolicy(active);
  cli.broker.answers.set('ReloadPolicy', () => ({ policyHash: policyHash(active()) }));
});

describe("removing a key's last typed rule", () => {
  it.each(TYPED_OPERATIONS)('denies sign for that key only, after %s', async (operation) => {
    const ssh = operation === 'sign-ssh-certificate' ? { principals: ['a'], maxLifetime: '1h' } : undefined;
    activate(WILDCARD, { ...MINTER, operations: [operation], ssh });
    expect(await remove()).toMatchObject({ denyRules: [{ id: 'typed-only.a.b' }], gains: NONE });
    expect([allowsSign('a/b'), allowsSign('a/c')]).toEqual([false, true]);
  });

  it('prints the deny rule, and writes nothing in a dry run', async () => {
    const before = active();
    const { out } = await run('workload remove minter --dry-run');
    expect(out).toMatch(/raw signing: .*id: typed-only\.a\.b.*gains: +none/s);
    expect(active()).toEqual(before);
  });

  it('denies sign even if no rule allows it yet, and keeps comments and line endings', async () => {
    const head = '# Reviewed by security\r\nversion: 1   # the only one\r\n';
    writeFileSync(POLICY, `${head}rules:\r\n  - ${JSON.stringify(MINTER)}\r\n# The end\r\n`);
    await remove();
    expect(String(active())).toContain(`${head}# The end\r\nrules:\r\n  - id: typed-only.a.b\r\n`);
  });

  it('covers the workloads of other trust domains', async () => {
    const partner = 'spiffe://partner.example/app';
    activate({ ...WILDCARD, workloads: [partner] }, MINTER);
    expect((await remove()).gains).toEqual(NONE);
    expect(allowsSign('a/b', partner)).toBe(false);
  });

  it('skips the keys that another typed rule names or that allow raw signing', async () => {
    hasKeys({ 'a/b': false, 'a/raw': true, 'a/typed': false });
    const other = { ...MINTER, id: 'other', workloads: [`${BILLING}-2`], keys: ['*/typed'] };
    activate(WILDCARD, other, { ...MINTER, keys: ['a/b', 'a/raw', 'a/typed', 'a/absent'] });
    expect(await remove()).toMatchObject({
      denyRules: [{ keys: ['a/b'] }, { keys: ['a/absent'] }],
      rawSigningKeys: ['a/raw'],
      gains: NONE,
    });
    expect(allowsSign('a/raw')).toBe(true);
  });

  it('denies a wildcard as a whole', async () => {
    activate(WILDCARD, { ...MINTER, keys: ['a/*'] });
    expect(await remove()).toMatchObject({ denyRules: [{ keys: ['a/*'] }], gains: NONE });
  });

  it('denies keys by name if the wildcard matches one that allows raw signing, and reports future keys', async () => {
    const many = Array.from({ length: 300 }, (_, i) => [`a/k${i}`, false]);
    hasKeys({ 'a/raw': true, ...Object.fromEntries(many) });
    activate(WILDCARD, { ...MINTER, keys: ['a/*'] });
    expect((await remove()).gains.lines).toEqual([
      expect.stringMatching(/gains sign with a\/\*.*raw signing/),
    ]);
    expect(['a/raw', 'a/k0', 'a/k299'].map((key) => allowsSign(key))).toEqual([true, false, false]);
  });

  it.each([{ when: 'request.bytes > 9' }, { algorithms: ['ES384'] }, { workloads: [`${BILLING}-2`] }])(
    'does not rely on a deny rule with %j',
    async (terms) => {
      const deny = {
        ...WILDCARD,
        id: 'typed-only.a.b',
        effect: 'deny',
        workloads: ['spiffe://example.org/**'],
      };
      activate(WILDCARD, { ...deny, ...terms }, MINTER);
      expect(await remove()).toMatchObject({ denyRules: [{ id: 'typed-only.a.b-2' }], gains: NONE });
    },
  );

  it("protects a tenant's key from the tenant's wildcard, and leaves its file unchanged", async () => {
    const tenant = { id: 'a', owners: ['spiffe://example.org/human/t'], workloads: [BILLING] };
    const file = `--- # tenant a\nversion: 1\n${listOf([{ ...WILDCARD, id: 'a.signs' }])}`;
    writeFileSync(POLICY, `version: 1\n${listOf([MINTER])}tenants: ${JSON.stringify([tenant])}\n${file}`);
    expect((await remove()).gains).toEqual(NONE);
    expect([allowsSign('a/b'), allowsSign('a/c')]).toEqual([false, true]);
    expect(String(active()).endsWith(file)).toBe(true);
  });

  it('changes nothing if the keys cannot be listed', async () => {
    const before = active();
    cli.broker.answers.delete('ListKeyVersions');
    expect((await run('workload remove minter')).code).not.toBe(0);
    expect(active()).toEqual(before);
  });

  it('needs no staged rollout, and causes no warning or drift, even once the key is gone', async () => {
    const before = readPolicyText(active());
    await remove();
    const after = readPolicyText(active());
    const compared = diffPolicyTexts(before, after);
    if (!compared.ok) throw new Error('a policy is invalid');
    expect(anyGain(before, after, compared.diff)).toBeUndefined();
    const known = { trustDomain: 'example.org', knownKeys: ['a/c'], knownWorkloads: [BILLING] };
    expect(checkPolicy(active(), known).warnings).toEqual([]);
    const drift = policyDrift({ policy: before, keys: ['a/b'] }, { policy: after, keys: ['a/b'] });
    expect(drift.map(({ result }) => result)).toEqual(['pass', 'pass']);
  });

  it('completes the search among 3,000 rules', async () => {
    const others = Array.from({ length: 3000 }, (_, i) => ({
      id: `r${i}`,
      workloads: [`spiffe://example.org/w${i % 2000}`],
      keys: [`a/k${i}`],
      operations: [i % 2 === 0 ? 'sign' : 'sign-jwt'],
    }));
    activate(WILDCARD, MINTER, ...others);
    expect(await remove()).toMatchObject({ denyRules: [{ keys: ['a/b'] }], gains: NONE });
  });
});

describe('after the removal', () => {
  beforeEach(remove);

  it('repeating it changes nothing', async () => {
    const before = active();
    expect(await remove()).toMatchObject({ rules: [], denyRules: [], gains: NONE });
    expect(active()).toEqual(before);
  });

  it('a typed workload can be added and removed again, with one deny rule throughout', async () => {
    const before = active();
    expect((await succeed('workload add minter --key a/b --allow sign-jwt')).gains.lines).toEqual([
      `${MINTER.workloads[0]} gains sign-jwt with a/b, by ${MINTER.id}`,
    ]);
    await remove();
    expect(active()).toEqual(before);
  });

  it('`workload add` refuses a grant of sign that the deny rule would override', async () => {
    expect(await run('workload add minter --key a/b --allow sign')).toMatchObject({
      code: 1,
      err: expect.stringContaining('the rule typed-only.a.b denies sign with a/b'),
    });
    await succeed('workload add minter --key a/b --allow verify');
  });
});

it("adds rules and roles after the platform's own in a policy with tenants", async () => {
  const tenants = [{ id: 't', owners: ['spiffe://example.org/human/t'], workloads: [BILLING] }];
  const roles = [
    { id: 'readers', members: ['spiffe://example.org/human/r'], allow: { methods: ['Audit.*'] } },
  ];
  const platform = JSON.stringify({ version: 1, tenants, roles, rules: [WILDCARD] });
  writeFileSync(POLICY, `${platform}\n--- # tenant t\n`);
  await succeed('workload add minter --key a/b --allow verify');
  expect(readPolicyText(active()).loaded.rules.map(({ id }) => id)).toEqual([WILDCARD.id, MINTER.id]);
  const profile = { spiffeId: 'spiffe://example.org/human/bob', workloadApi: true };
  writeFileSync(cli.path('.lastmile/client/bob.json'), JSON.stringify(profile));
  expect((await run('client add bob --role nobody')).err).toContain('backups, readers');
});

it("reports the gain of removing a rule whose guard held back another rule's requests", async () => {
  const guarded = { ...MINTER, guards: [{ unique: 'request.jwt.sub' }] };
  const limited = { ...MINTER, id: 'z', limits: [{ max: 9, per: '1h', by: 'key' }] };
  activate(guarded, limited);
  expect((await remove()).gains.lines).toEqual([expect.stringContaining('gains wider sign-jwt with a/b')]);
});
