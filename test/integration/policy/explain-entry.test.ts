import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, PAYMENTS } from '../../fakes/instance/instance-clients.ts';

const KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea';

let instance: RunningInstance;
const run = (line, stdin = 'hello') =>
  typeIn(instance.directory, words(`${line} --timeout 100`), stdin, {
    LASTMILE_INSTANCE: instance.directory,
  });
const human = (name) => `spiffe://example.org/human/${name}`;
const rule = (id, more = {}) => ({
  id,
  workloads: [PAYMENTS],
  keys: [`k/${id}`],
  operations: ['sign'],
  ...more,
});
const sign = (key, more = '') => `sign ${key} --algorithm ES256 --as payments ${more}`;
const signJwt = (key) => `sign-jwt ${key} --algorithm ES256 --lifetime 5m --as payments`;

async function editPolicy(edit) {
  const file = `${instance.directory}/policy.yaml`;
  const policy = parse(readFileSync(file, 'utf8').split('\n--- ')[0]);
  edit(policy);
  writeFileSync(file, `${stringify(policy)}--- # tenant shop\n`);
  expect(await run('policy reload')).toMatchObject({ code: 0, err: '' });
}

async function printedCommand(line, stdin?) {
  const { err } = await run(line, stdin);
  expect(err).toContain('policy explain --entry');
  return /^ {2}lastmile (policy explain .*)$/m.exec(err)[1];
}

beforeAll(async () => {
  instance = await startInstance();
  const config = `${instance.directory}/lastmile.yaml`;
  const settings = parse(readFileSync(config, 'utf8'));
  writeFileSync(config, stringify({ ...settings, audit: { ...settings.audit, refusal_window: '10m' } }));
  expect(await run('config reload')).toMatchObject({ code: 0 });
  for (const name of ['tess', 'sam'])
    await runLastmile(['client', 'add', name, '--spiffe-id', human(name), '--instance', instance.directory]);
  await editPolicy((policy) => {
    policy.tenants = [{ id: 'shop', owners: [human('tess')], workloads: [BILLING] }];
    policy.groups = { leads: ['lead'] };
    policy.approvers = [
      { id: 'lead', spiffeId: human('lead'), keys: [{ method: 'sshsig', publicKey: KEY }] },
    ];
    policy.roles.push({
      id: 'scoped',
      members: [human('sam')],
      allow: { methods: ['Audit.Query'], scope: { keys: ['k/*'] } },
    });
    policy.rules.push(
      ...['absent', 'lookup', 'frozen'].map((id) => rule(id)),
      rule('small', { proof: 'required', when: 'request.bytes < 3' }),
      rule('once', { operations: ['sign-jwt'], guards: [{ unique: 'request.jwt.sub' }] }),
      rule('list', { quorum: { approvals: 1, of: 'leads', within: '1h', covers: 'manifest' } }),
      rule('jwt', { keys: ['k/jwt'], operations: ['sign-jwt'], jwt: { audiences: ['bank'] } }),
      rule('mail', {
        keys: ['k/mail'],
        operations: ['sign-jwt'],
        when: 'request.jwt.email == "b@example.org"',
      }),
    );
  });
});
afterAll(() => instance?.stop());

it('explains a denial with the audited request details and the policy that was active at the time', async () => {
  const explain = await printedCommand(sign('k/small', '--ticket T-1'));
  await editPolicy((policy) => {
    policy.rules = policy.rules.filter(({ id }) => id !== 'small');
  });
  const { code, out } = await run(`${explain} --as auditor`);
  expect(out).toMatch(
    /^deny: rule small: condition is false\n.*message, 5 bytes.*proof: +yes.*ticket = "T-1"/s,
  );
  expect(code).toBe(0);
});

it('explains a denial caused by a missing key, a frozen rule, a replay guard or a rule that approves only lists of files', async () => {
  for (const key of ['once', 'list']) await run(`keys create k/${key} --purpose sign --algorithm ES256`);
  expect(await run(signJwt('k/once'), '{"sub":"a","aud":"first"}')).toMatchObject({ code: 0 });
  await run('freeze rule frozen --reason test');
  for (const [line, cause] of [
    [sign('k/absent'), /^deny: there is no such key\n/],
    ['sign k/lookup --as payments', /^deny: there is no such key/],
    [sign('k/frozen'), /^deny: the rule frozen matches, but it was frozen/],
    [signJwt('k/once'), /^deny: .*already/],
    [sign('k/list'), /^deny: the rule approves lists of files/],
  ])
    expect(await run(await printedCommand(line, '{"sub":"a","aud":"second"}'))).toMatchObject({
      code: 0,
      out: expect.stringMatching(cause),
    });
});

it('shows the JWT claims of a denied request, and exits 5 if the audit log omitted them as personal data', async () => {
  const explain = async (key, claims) => run(await printedCommand(signJwt(key), claims));
  expect((await explain('k/jwt', '{"aud":"shop"}')).out).toMatch(
    /^deny: rule jwt: jwt `aud`.*aud = \["shop"\]/s,
  );
  expect(await explain('k/mail', '{"aud":"shop","email":"a@example.org"}')).toMatchObject({
    code: 5,
    out: expect.stringContaining('mail  cannot be judged: the entry lacks request.jwt.email'),
  });
});

it('exits 5 for a repeated denial that the audit log counted without writing an entry of its own', async () => {
  await printedCommand(sign('k/twice'));
  expect(await run(await printedCommand(sign('k/twice')))).toMatchObject({
    code: 5,
    out: expect.stringContaining('(an earlier request)'),
    err: expect.stringContaining('only counted'),
  });
});

it.each([
  ['tess', 'shop/a', 'k/a'],
  ['sam', 'k/b', 'shop/b'],
])(
  "shows the restricted user %s only the audit entries and rules within that user's key scope",
  async (name, own, other) => {
    const explain = await printedCommand(sign(own));
    expect(JSON.parse((await run(`${explain} --as ${name} --json`)).out)).toMatchObject({
      effect: 'deny',
      considered: [],
      entry: { key: own },
    });
    expect(await run(`${await printedCommand(sign(other))} --as ${name}`)).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('in your scope'),
    });
    expect(await run(`${explain} --as payments`)).toMatchObject({ code: 1, out: '' });
  },
);

it.each([
  ['', 2, 'either --entry'],
  ['--entry x', 2, 'Give an entry number'],
  ['--entry 1 --key k', 2, 'cannot be used with'],
  ['--entry 0', 1, 'not a request to use a key'],
  ['--entry 99999999', 1, 'there is no entry'],
  ['--entry 1@elsewhere', 5, 'the log elsewhere was not read'],
  ['--entry counted@elsewhere', 5, 'only counted'],
])('`policy explain %s` prints only an error, and exits with code %d', async (options, code, text) => {
  expect(await run(`policy explain ${options}`)).toEqual({
    code,
    out: '',
    err: expect.stringContaining(text),
  });
});
