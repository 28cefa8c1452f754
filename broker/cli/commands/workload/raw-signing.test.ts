// @module-tag heavy

import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { checkPolicy } from '../../../../policy/load/check.ts';
import { readPolicyText } from '../../../../policy/load/policy-text.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';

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

function hasKeys(settingsByKey: Record<string, object>) {
  const version = { state: 'active', purpose: 'sign', algorithms: ['ES256'] };
  const keys = Object.entries(settingsByKey).map(([key, settings]) => ({ ...version, key, ...settings }));
  cli.answers('ListKeyVersions', { keys });
}

async function succeed(line: string) {
  const { code, out, err } = await run(`${line} --json`);
  expect(code, err).toBe(0);
  return JSON.parse(out);
}
const remove = () => succeed('workload remove minter');

const ruleIds = () => readPolicyText(active()).loaded.rules.map(({ id }) => id);

beforeEach(() => {
  writeFileSync(
    cli.path('.lastmile/lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  const profile = { spiffeId: MINTER.workloads[0], workloadApi: true };
  writeFileSync(cli.path('.lastmile/client/minter.json'), JSON.stringify(profile));
  activate(WILDCARD, MINTER);
  hasKeys({ 'a/b': { typedOnly: true } });
  cli.answersPolicy(active);
});

describe("removing a key's last typed rule", () => {
  it.each([{ typedOnly: true }, { rawSigning: true }])(
    'adds no rule, and opens no key with %j',
    async (settings) => {
      hasKeys({ 'a/b': settings });
      expect((await remove()).gains).toEqual(NONE);
      expect(ruleIds()).toEqual([WILDCARD.id]);
    },
  );

  it('says that raw signing opens for a key that has made no typed signature', async () => {
    hasKeys({ 'a/b': { typedOnly: true }, 'a/unused': {} });
    activate(WILDCARD, { ...MINTER, keys: ['a/b', 'a/unused'] });
    expect((await remove()).gains.lines).toEqual([
      expect.stringMatching(/billing gains sign with a\/unused.*raw signing is no longer refused/),
    ]);
  });

  it('says that raw signing may open if the role cannot list keys', async () => {
    cli.broker.answers.set('ListKeyVersions', () => {
      throw refusal('POLICY_DENIED', 'no', 'no role allows Admin.ListKeyVersions');
    });
    expect((await remove()).gains.lines).toEqual([
      expect.stringContaining('unless the key has made a typed signature'),
    ]);
  });

  it('completes the search among 3,000 rules', async () => {
    const others = Array.from({ length: 3000 }, (_, i) => ({
      id: `r${i}`,
      workloads: [`spiffe://example.org/w${i % 2000}`],
      keys: [`a/k${i}`],
      operations: [i % 2 === 0 ? 'sign' : 'sign-jwt'],
    }));
    activate(WILDCARD, MINTER, ...others);
    expect((await remove()).gains).toEqual(NONE);
  });
});

describe('after the removal', () => {
  beforeEach(remove);

  it('repeating it changes nothing', async () => {
    const before = active();
    expect(await remove()).toMatchObject({ rules: [], gains: NONE });
    expect(active()).toEqual(before);
  });

  it('a typed workload can be added again, although a `sign` rule matches the key', async () => {
    await succeed('workload add minter --key a/b --allow sign-jwt');
    expect(ruleIds()).toEqual([WILDCARD.id, MINTER.id]);
  });

  it('`workload add` refuses a grant of sign', async () => {
    expect(await run('workload add minter --key a/b --allow sign')).toMatchObject({
      code: 1,
      err: expect.stringContaining('a/b has made a typed signature'),
    });
    await succeed('workload add minter --key a/b --allow verify');
  });
});

describe('a stored `typed-only` rule', () => {
  beforeEach(() => {
    hasKeys({ 'a/b': {} });
    const workloads = ['spiffe://example.org/**'];
    activate(WILDCARD, { ...MINTER, id: 'typed-only.a.b', effect: 'deny', workloads, operations: ['sign'] });
  });

  it('causes no error or warning, even once the key is gone', () => {
    const known = { trustDomain: 'example.org', knownKeys: ['a/c'], knownWorkloads: [BILLING] };
    expect(checkPolicy(active(), known)).toMatchObject({ issues: [], warnings: [] });
  });

  it('stays while a typed workload is added and removed', async () => {
    const before = active();
    await succeed('workload add minter --key a/b --allow sign-jwt');
    expect((await remove()).gains).toEqual(NONE);
    expect(active()).toEqual(before);
  });

  it('makes `workload add` refuse a grant of sign', async () => {
    expect(await run('workload add minter --key a/b --allow sign')).toMatchObject({
      code: 1,
      err: expect.stringContaining('the rule typed-only.a.b denies sign with a/b'),
    });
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
  const { code, out } = await run('workload remove minter --json');
  expect(code).toBe(5);
  expect(JSON.parse(out).gains.lines).toEqual([expect.stringContaining('gains wider sign-jwt with a/b')]);
});
