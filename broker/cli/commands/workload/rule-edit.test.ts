// @module-tag heavy

import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const POLICY = cli.path('.lastmile/policy.yaml');
const APP = 'spiffe://example.org/workload/app';
const PLAIN = { id: 'workload.app.a.b', workloads: [APP], keys: ['a/b'], operations: ['sign'] };
const TERMS = {
  quorum: {
    all: [
      { approvals: 1, of: 'security' },
      { approvals: 1, of: 'engineering' },
    ],
    within: '1h',
  },
  windows: [{ days: 'mon-fri', from: '08:00', to: '18:00', zone: 'Europe/Berlin' }],
  limits: [{ max: 10000, per: 'month', zone: 'Europe/Berlin', by: 'key' }],
};
const STRICT = { ...PLAIN, ...TERMS };
const VERIFY = { ...PLAIN, id: 'workload.app.a.b.verify', operations: ['verify'] };
const OPTIONS =
  "--quorum security=1,engineering=1 --window 'mon-fri 08:00-18:00 Europe/Berlin' --limit 10000/month";
const PEOPLE = {
  groups: { security: ['sam', 'sue'], engineering: ['erin'], same: ['erin'] },
  approvers: ['sam', 'sue', 'erin'].map((id, i) => {
    const x = Buffer.alloc(32, i + 1).toString('base64url');
    return { id, keys: [{ method: 'jws', publicKey: JSON.stringify({ kty: 'OKP', crv: 'Ed25519', x }) }] };
  }),
};

function add(flags: string) {
  const words = (flags.match(/'.*?'|\S+/g) ?? []).map((word) => word.replaceAll("'", ''));
  return cli.run(['workload', 'add', 'app', '--key', 'a/b', ...words]);
}

const plan = async (flags: string) => JSON.parse((await add(`${flags} --dry-run --json`)).out);
const written = () => parse(readFileSync(POLICY, 'utf8')).rules;

function activate(...rules: object[]) {
  writeFileSync(POLICY, stringify({ version: 1, ...PEOPLE, rules }, { aliasDuplicateObjects: false }));
  cli.answersPolicy(readFileSync(POLICY));
}

beforeEach(() => {
  const tokens = 'tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n';
  writeFileSync(cli.path('.lastmile/lastmile.yaml'), SMALLEST_CONFIG + tokens);
  writeFileSync(cli.path('.lastmile/client/app.json'), JSON.stringify({ workloadApi: true, spiffeId: APP }));
  activate();
  const key = { key: 'a/b', state: 'active', purpose: 'sign', algorithms: ['ES256'] };
  cli.answers('ListKeyVersions', { keys: [key] });
  for (const method of ['DiffConfiguration', 'ListFreezes']) cli.answers(method, {});
});

it("writes the README's rule", async () => {
  expect(await add(`--allow sign ${OPTIONS}`)).toMatchObject({ code: 0 });
  expect(written()).toEqual([STRICT]);
});

it.each([
  ['--quorum security=2 --within 4h', { quorum: { approvals: 2, of: 'security', within: '4h' } }],
  ['--limit 5/1h', { limits: [{ max: 5, per: '1h', by: 'key' }] }],
  ["--limit '5/day UTC'", { limits: [{ max: 5, per: 'day', zone: 'UTC', by: 'key' }] }],
])('writes %s', async (flags, terms) => {
  expect((await plan(`--allow sign ${flags}`)).rule).toEqual({ ...PLAIN, ...terms });
});

it('lets approvers approve one use of a key for an operation that they cannot inspect', async () => {
  const { rule } = await plan('--key a/data --allow decrypt --quorum security=1');
  expect(rule.quorum).toEqual({ approvals: 1, of: 'security', within: '1h', covers: 'rule' });
});

it('limits the workload, and not each key, in a pool', async () => {
  const { rule, besideQuorum } = await plan(
    '--key p --allow claim-key,sign --quorum security=1 --limit 5/1h',
  );
  expect(rule.limits).toEqual([{ max: 5, per: '1h', by: 'workload' }]);
  expect(besideQuorum).toMatchObject([{ operations: ['claim-key'], limits: rule.limits }]);
});

it.each([
  ['--github', ['run_id', 'sha']],
  ['--gitlab', ['pipeline_id', 'sha']],
])('binds the approval of a %s job to its run and commit', async (platform, bind) => {
  const flags = `${platform} acme/app --owner-id 65 --repository-id 74 --quorum security=2 --dry-run --json`;
  const { out } = await cli.run(`workload add job --key a/b --allow sign ${flags}`.split(' '));
  expect(JSON.parse(out).rule.quorum.bind).toEqual(bind);
});

it.each(['', OPTIONS, '--quorum engineering=1 --quorum security=1 --within 1h', '--limit 10000/month'])(
  'changes nothing when repeated with `%s`',
  async (flags) => {
    activate(STRICT);
    expect(await plan(`--allow sign ${flags}`)).toMatchObject({ rule: STRICT, changed: false });
  },
);

it('puts a further operation under the terms', async () => {
  activate({ ...STRICT, operations: ['sign-dsse'] });
  const { rule, besideQuorum } = await plan('--allow sign-jwt');
  expect(rule).toMatchObject({ ...TERMS, operations: ['sign-dsse', 'sign-jwt'] });
  expect(besideQuorum).toEqual([]);
});

it.each([
  '--quorum security=1',
  '--quorum security=1,engineering=1 --within 2h',
  "--window 'mon-sun 08:00-18:00 Europe/Berlin'",
  '--limit 20000/month',
])('does not change existing terms to %s', async (flags) => {
  activate(STRICT);
  const { code, err } = await add(`--allow sign ${flags}`);
  expect([code, err]).toEqual([1, expect.stringContaining('exists with other terms')]);
  expect(written()).toEqual([STRICT]);
});

it('allows verify beside a quorum in a second rule, for the same callers', async () => {
  const caller = { networks: ['10.0.8.7'], proof: 'required' };
  activate({ ...STRICT, ...caller });
  expect(await add('--allow verify')).toMatchObject({ code: 0 });
  expect(written()).toEqual([
    { ...STRICT, ...caller },
    { ...VERIFY, ...caller },
  ]);
  activate(...written());
  expect(await plan(`--allow sign,verify ${OPTIONS}`)).toMatchObject({ changed: false, coveredBy: [] });
});

it('ties the second rule to a network along with the first', async () => {
  activate(STRICT, VERIFY);
  await add('--allow sign --network 10.0.8.0/24');
  expect(written()).toMatchObject([{ networks: ['10.0.8.0/24'] }, { networks: ['10.0.8.0/24'] }]);
});

it.each([{}, { windows: TERMS.windows }])(
  'adds a quorum to a rule with %j, and moves verify out of it with those terms',
  async (terms) => {
    activate({ ...PLAIN, operations: ['verify', 'sign'], ...terms });
    const { code, err } = await add(`--allow sign ${OPTIONS}`);
    expect(code, err).toBe(0);
    expect(written()).toEqual([STRICT, { ...VERIFY, ...terms }]);
  },
);

it('does not free verify of a limit by adding a quorum', async () => {
  const limited = { ...PLAIN, operations: ['verify', 'sign'], limits: TERMS.limits };
  activate(limited);
  expect((await add(`--allow sign ${OPTIONS}`)).err).toContain('move the limit to the top-level `limits`');
  expect(written()).toEqual([limited]);
});

it.each([
  ['--quorum secruity=1', 'there is no group `secruity`'],
  ['--quorum security=3', 'there are only 2 distinct approvers in security'],
  ['--quorum security=0', 'rules.quorum.approvals'],
  ['--quorum engineering=1,same=1', 'one person fills one seat'],
  ['--quorum security', 'GROUP=N'],
  ['--quorum security=1,security=1', 'each group once'],
  ['--quorum security=1 --within 1s', 'not between 1m and 30d'],
  ['--within 1h', '--quorum is not set'],
  ["--window 'mon-fri 08:00-18:00 Europe/Bern'", 'not a known time zone'],
  ["--window 'mon-fri 08:00-18:00 EST'", 'EST'],
  ["--window 'mon-fri 08:00-18:00'", 'days, hours and a zone'],
  ["--window 'weekdays 08:00-18:00 UTC'", 'not a list or range of weekdays'],
  ['--limit 10/month', 'which --limit must name'],
  ['--limit 10/hour', 'write `1h`'],
  ['--limit 10,000/1h', 'MAX/PERIOD'],
])('refuses %s before any change, and cites no line of the file', async (flags, message) => {
  const { code, err } = await add(`--key a/new --allow sign ${flags}`);
  expect(code).not.toBe(0);
  expect(err).toContain(message);
  expect(err).not.toMatch(/policy\.yaml:\d|the policy is invalid/);
  expect(written()).toEqual([]);
});

it('refuses a quorum for verify alone', async () => {
  expect((await add('--allow verify --quorum security=1')).err).toContain('verify cannot require approval');
});

it('refuses terms that another rule would void', async () => {
  activate({ ...PLAIN, id: 'everyone', workloads: ['spiffe://example.org/workload/*'] });
  expect((await add(`--allow sign ${OPTIONS}`)).err).toContain('the rule everyone already allows');
});

it('does not blame lastmile.yaml for an invalid issuer', async () => {
  const { code, err } = await cli.run(
    'workload add pod --key a/b --allow sign --kubernetes a/b --issuer x'.split(' '),
  );
  expect([code, err]).toEqual([2, expect.stringMatching(/would make \S+lastmile\.yaml invalid/)]);
  expect(err).not.toMatch(/lastmile\.yaml:\d/);
});
