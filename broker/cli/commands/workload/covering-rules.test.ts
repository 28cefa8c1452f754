// @module-tag heavy

import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const POLICY = cli.path('.lastmile/policy.yaml');
const APP = 'spiffe://example.org/workload/app';
const TEAM = {
  id: 'team',
  workloads: ['spiffe://example.org/workload/*'],
  keys: ['a/*'],
  operations: ['sign'],
};
const OWN = { id: 'workload.app.a.b', workloads: [APP], keys: ['a/b'], operations: ['verify'] };
const LIMITS = { limits: [{ max: 5, per: '1h', by: 'key' }] };
const APPROVER = {
  id: 'alice',
  keys: [
    {
      method: 'sshsig',
      publicKey: 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea',
    },
  ],
};

const add = (allow: string, flags = '') =>
  cli.run(`workload add app --key a/b --allow ${allow}${flags}`.split(' '));
const written = () => readFileSync(POLICY, 'utf8');
const listOf = (rules: object[]) =>
  `rules:\n${rules.map((rule) => `  - ${JSON.stringify(rule)}\n`).join('')}`;

function activate(...rules: object[]) {
  const people = `approvers: [${JSON.stringify(APPROVER)}]\ngroups: { owners: [alice] }\n`;
  writeFileSync(POLICY, `version: 1\n${people}${listOf(rules)}`);
}

async function expectRefusal(allow: string, message: RegExp): Promise<void> {
  const before = written();
  cli.answers('ListKeyVersions', {});
  const { code, err } = await add(allow);
  expect(err).toMatch(message);
  expect([code, written()]).toEqual([1, before]);
}

beforeEach(() => {
  cli.forgetWhatWas();
  writeFileSync(
    cli.path('.lastmile/lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  writeFileSync(cli.path('.lastmile/client/app.json'), JSON.stringify({ spiffeId: APP, workloadApi: true }));
  cli.answers('ListKeyVersions', {
    keys: [{ key: 'a/b', state: 'active', purpose: 'sign', algorithms: ['ES256'] }],
  });
  cli.answersPolicy(() => readFileSync(POLICY));
});

describe('a stricter rule that covers the request', () => {
  it.each([
    ['quorum', { quorum: { approvals: 1, of: 'owners', within: '1h' } }],
    ['limits', LIMITS],
    ['windows', { windows: [{ days: 'mon', zone: 'UTC' }] }],
    ['guards', { operations: ['sign-jwt'], guards: [{ unique: 'request.jwt.sub' }] }],
  ])('is named, and keeps its %s', async (term, terms) => {
    const rule = { ...TEAM, ...terms };
    activate(rule);
    const message = `the rule team already covers ${rule.operations} with a/b for app.* void its ${term}.*alternatives`;
    await expectRefusal(rule.operations[0], new RegExp(message, 's'));
  });

  it("also stops an operation from being added to the workload's rule", async () => {
    activate({ ...TEAM, ...LIMITS }, OWN);
    await expectRefusal('sign', /the rule team already covers sign/);
  });

  it("is named if it is a tenant's, whose terms hold beside the new rule", async () => {
    const tenant = { id: 'a', owners: ['spiffe://example.org/human/t'], workloads: TEAM.workloads };
    const file = `--- # tenant a\nversion: 1\n${listOf([{ ...TEAM, ...LIMITS, id: 'a.signs' }])}`;
    writeFileSync(POLICY, `version: 1\nrules: []\ntenants: ${JSON.stringify([tenant])}\n${file}`);
    const { code, out, err } = await add('sign');
    expect(code, err).toBe(0);
    expect(out).toContain('the rule a.signs already allows sign on its own terms');
    const policy = compilePolicy(readFileSync(POLICY), { hash: '' });
    const decisionInputs = {
      now: Date.now(),
      clockDoubtMs: 0,
      bytes: 1,
      content: 'message',
      version: 0,
      evidence: ['x509-svid'],
    };
    const decision = policy.decide({
      spiffeId: APP,
      key: 'a/b',
      operation: 'sign',
      algorithm: 'ES256',
      decisionInputs,
    });
    expect(decision.alternatives).toMatchObject([{ limits: [{ max: 5 }] }]);
  });

  it.each([
    [{ ...LIMITS, when: 'key.name == "a/b"' }, /the rule team already covers sign-jwt/],
    [{ keys: ['a/b'], workloads: [APP] }, /the rule team already allows app sign-jwt/],
  ])('is not confused with one whose condition excludes the key: %j', async (terms, message) => {
    const mints = { ...TEAM, operations: ['sign-jwt'] };
    activate({ ...mints, ...LIMITS, id: 'others', when: 'key.name != "a/b"' }, { ...mints, ...terms });
    await expectRefusal('sign-jwt', message);
  });

  it.each([
    ['`verify`', 'verify', { operations: ['sign', 'verify'] }],
    ['a key that its condition excludes', 'sign', { when: 'key.name != "a/b"' }],
    ['another workload', 'sign', { workloads: [`${APP}-2`] }],
    ['what it allows only in an emergency', 'sign', { emergency: true }],
  ])('does not stop a rule for %s', async (_, allow, terms) => {
    activate({ ...TEAM, ...LIMITS, ...terms });
    const { code, err } = await add(allow);
    expect(code, err).toBe(0);
    expect(written()).toContain(OWN.id);
  });
});

it('refuses a request that a deny rule would override, unless that rule has conditions', async () => {
  const deny = { ...TEAM, effect: 'deny', operations: ['all'] };
  activate({ ...deny, when: 'request.bytes > 9' });
  expect((await add('sign', ' --dry-run')).code).toBe(0);
  activate(deny);
  await expectRefusal('sign', /the rule team denies sign with a\/b to app/);
});

it('refuses a rule whose conditions a plain rule would void, and names that rule', async () => {
  activate({ ...TEAM, operations: ['sign-jwt'] });
  await expectRefusal('sign-jwt', /the rule team already allows app sign-jwt with a\/b.*client add app/s);
});

it('adds a rule beside a stricter one that has expired', async () => {
  activate({ ...TEAM, ...LIMITS, 'not-after': '2020-01-01T00:00:00Z' });
  const { code, err } = await add('sign');
  expect(code, err).toBe(0);
  expect(written()).toContain('workload.app.a.b');
});

it('says which rules already allow the request', async () => {
  const verifies = { ...TEAM, id: 'verifies', operations: ['verify'], networks: ['10.0.0.0/8'] };
  activate(TEAM, verifies, { ...TEAM, id: 'elsewhere', keys: ['b/*'] });
  expect((await add('sign,verify')).out).toMatch(
    /also covered: +the rule team already allows sign\n +the rule verifies already allows verify on its own terms\n/,
  );
  expect(JSON.parse((await add('sign', ' --json')).out).coveredBy).toEqual([
    { rule: 'team', operations: ['sign'], isConditional: false },
  ]);
});

describe('the lifetime of JWTs', () => {
  const ownRule = () => parse(written()).rules.find(({ id }) => id === OWN.id);
  const OTHER = { ...TEAM, keys: ['b/*'] };

  it.each([
    ['a new rule', OTHER],
    ['a rule that gains sign-jwt', OWN],
  ])('is at most an hour under %s', async (_, rule) => {
    activate(rule);
    await add('sign-jwt');
    expect(ownRule().jwt).toEqual({ maxLifetime: '1h' });
  });

  it("stays as the rule's author has set it", async () => {
    activate({ ...OWN, operations: ['sign-jwt'], jwt: { maxLifetime: '1d' } });
    await add('sign-jwt,verify');
    expect(ownRule()).toMatchObject({ operations: ['sign-jwt', 'verify'], jwt: { maxLifetime: '1d' } });
  });
});

describe('`workload remove`', () => {
  const hourly = (max: number) => ({ max, per: '1h', by: 'key' });
  const own = { ...OWN, operations: ['sign'], limits: ['own', 'shared'] };
  const office = { ...TEAM, windows: [{ days: 'mon', zone: 'UTC' }] };
  const spare = { ...own, id: 'spare', workloads: [`${APP}-2`], limits: ['shared'], alternatives: [TEAM.id] };

  async function removeFrom(limits: object, rules: object[]) {
    writeFileSync(POLICY, stringify({ version: 1, limits, rules }, { aliasDuplicateObjects: false }));
    const { code, err } = await cli.run(['workload', 'remove', 'app']);
    // The team's rule still admits the workload.
    expect(code, err).toBe(5);
    return parse(written());
  }

  it('drops its rule from `alternatives`, and the named limits that no other rule lists', async () => {
    const rules = [
      { ...own, alternatives: [TEAM.id] },
      { ...office, alternatives: [own.id, spare.id] },
      spare,
    ];
    expect(await removeFrom({ own: hourly(5), shared: hourly(9) }, rules)).toEqual({
      version: 1,
      limits: { shared: hourly(9) },
      rules: [{ ...office, alternatives: [spare.id] }, spare],
    });
  });

  it('leaves no empty `alternatives` or `limits`', async () => {
    const rules = [
      { ...office, alternatives: [own.id] },
      { ...own, alternatives: [TEAM.id] },
    ];
    expect(await removeFrom({ own: hourly(5), shared: hourly(9) }, rules)).toEqual({
      version: 1,
      rules: [office],
    });
  });
});
