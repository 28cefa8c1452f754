// @module-tag heavy

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SvidIssuer } from '../../../../test/fakes/identity/svid-files.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { cutOffSubject } from '../../../state/cut-offs.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const POLICY = cli.path('.lastmile/policy.yaml');
const APP = 'spiffe://example.org/workload/app';
const RULE = { id: 'workload.app.a.b', workloads: [APP], keys: ['a/b'], operations: ['verify'] };
const IDS = '--owner-id 65 --repository-id 74';
const run = (line: string) => cli.run(line.trim().split(' '));
const plan = (flags = '') => run(`workload add app --key a/b --allow sign --dry-run --json ${flags}`);

function activate(...rules: object[]) {
  const all = [{ ...RULE, id: 'other', workloads: [`${APP}-2`] }, ...rules];
  writeFileSync(POLICY, `version: 1\nrules:\n${all.map((rule) => `  - ${JSON.stringify(rule)}\n`).join('')}`);
  cli.answersPolicy(readFileSync(POLICY));
}

beforeEach(() => {
  writeFileSync(
    cli.path('.lastmile/lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  activate();
  cli.answers('ListKeyVersions', {});
  cli.answers('DiffConfiguration', {});
});

it('admits a GitHub job only from its owner, on the main branch, and with a key-bound token', async () => {
  const { rule, configChanges } = JSON.parse((await plan(`--github acme/app ${IDS}`)).out);
  expect(rule).toMatchObject({ evidence: { issuer: ['github'], bearer: false }, proof: 'required' });
  expect(rule.when).toContain(
    'ref == "refs/heads/main" && claims.github.event_name in ["push", "release", "schedule", "workflow_dispatch"]',
  );
  expect(configChanges.join()).toContain('"require":{"repository_owner_id":["65"]}');
});

it('admits a GitLab job only on a protected ref of the given type', async () => {
  const { rule } = JSON.parse((await plan(`--gitlab acme/app ${IDS} --ref refs/tags/v*`)).out);
  expect(rule.when).toContain(
    'ref.startsWith("v") && claims.gitlab.ref_type == "tag" && claims.gitlab.ref_protected == "true"',
  );
});

it("pins the repository in the rule if the issuer's SPIFFE IDs name only the owner", async () => {
  const issuer = {
    name: 'github',
    type: 'github',
    spiffe_id: 'spiffe://example.org/ci/{repository_owner_id}',
    require: { repository_owner_id: ['65'] },
  };
  writeFileSync(
    cli.path('.lastmile/lastmile.yaml'),
    `attestation: ${JSON.stringify({ audience: 'https://a.example', self_signed: true, issuers: [issuer] })}\n`,
    { flag: 'a' },
  );
  expect(JSON.parse((await plan(`--github acme/app ${IDS}`)).out).rule.when).toContain(
    'repository_id == "74"',
  );
});

it("gives a further key the conditions of the workload's first rule", async () => {
  const terms = { proof: 'required', when: 'request.bytes < 100' };
  activate({ ...RULE, ...terms });
  expect(JSON.parse((await plan('--key a/c')).out).rule).toMatchObject({ keys: ['a/c'], ...terms });
});

it('writes each --network once, in canonical form', async () => {
  const { out, err } = await plan('--network 10.0.8.0/24,2001:DB8::1 --network 10.0.8.0/24');
  expect(JSON.parse(out).rule.networks).toEqual(['10.0.8.0/24', '2001:db8::1/128']);
  expect(err).not.toContain('any address');
});

it.each([
  ['--key a/c', ['10.0.8.7']],
  [`--key a/c --spiffe-id ${APP}`, ['10.0.8.7']],
  ['--key a/c --network ::1', ['::1/128']],
  ['', ['10.0.8.7']],
  ['--network 10.0.8.7/32', ['10.0.8.7']],
])('gives a tied workload, with `%s`, the networks %j', async (flags, networks) => {
  activate({ ...RULE, networks: ['10.0.8.7'] });
  expect(JSON.parse((await plan(flags)).out).rule.networks).toEqual(networks);
});

it.each([
  [{ networks: ['10.0.0.0/8'] }, 'exists with other networks: 10.0.0.0/8'],
  [{ networks: ['10.0.8.7'] }, 'exists with other networks'],
  [{ operations: ['sign'], workloads: [APP, `${APP}-2`] }, 'other keys or workloads'],
])('does not change the networks of a rule with %j', async (edit, message) => {
  activate({ ...RULE, ...edit });
  expect(await plan('--network 10.0.8.0/24')).toMatchObject({
    code: 1,
    err: expect.stringContaining(message),
  });
});

it('warns of the rules that leave a tied workload working from anywhere', async () => {
  activate({ ...RULE, id: 'everyone', workloads: ['spiffe://example.org/workload/*'] });
  expect((await plan('--network ::1')).err).toContain('from any address: add `networks` to everyone"');
});

it.each([
  ['seal', ['generate-data-key']],
  ['open', ['decrypt']],
  ['rewrap', ['re-encrypt']],
  ['seal,open --allow decrypt', ['generate-data-key', 'decrypt']],
])('grants for --allow %s only %j', async (allow, operations) => {
  const { out } = await run(`workload add app --key a/data --allow ${allow} --dry-run --json`);
  expect(JSON.parse(out).rule.operations).toEqual(operations);
});

it.each([
  ['--network 10.0.8.7/24', 'write 10.0.8.0/24'],
  ['--network ::ffff:10.0.8.0/120', 'IPv4-mapped'],
  ['--network=', 'is not an IP address'],
  ['--allow seal', 'both sign and encrypt'],
  ['--allow constructor', 'seal, open, rewrap, not'],
  ['--key lastmile/log', 'outside lastmile/'],
  ['--key a/*', '--key needs one name'],
  ['--spiffe-id spiffe://example.org/lastmile/broker', "the broker's own identity"],
  ['--spiffe-id spiffe://example.org/*', 'one SPIFFE ID'],
  ['--kubernetes a/*', 'NAMESPACE/ACCOUNT'],
  ['--github acme/app', 'names can change owners'],
  ['--github acme/app --owner-id * --repository-id 1', 'the numeric ID'],
  [`--github acme/app ${IDS} --ref *`, 'refs/heads/BRANCH'],
])('refuses %s', async (flags, message) => {
  expect(await plan(flags)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});

it.each([
  [{ effect: 'deny' }, 'exists with other terms'],
  [{ keys: ['a/c'] }, 'exists with other terms'],
  [{ keys: ['a/b', 'a/c'] }, 'other keys or workloads'],
  [{ workloads: [APP, `${APP}-2`] }, 'other keys or workloads'],
  [{ workloads: ['spiffe://example.org/workload/*'] }, 'other keys or workloads'],
])('does not extend a rule that was edited to %j', async (edit, message) => {
  activate({ ...RULE, ...edit });
  expect((await plan()).err).toContain(message);
});

it('does not report success for another branch while the rule keeps the old one', async () => {
  activate(JSON.parse((await plan(`--github acme/app ${IDS}`)).out).rule);
  expect((await plan(`--github acme/app ${IDS} --ref refs/heads/next`)).err).toContain(
    'exists with other terms',
  );
});

it("does not activate someone else's edits of the configuration", async () => {
  cli.answers('DiffConfiguration', { changes: [{}] });
  expect((await plan(`--github acme/app ${IDS}`)).err).toContain('edits that are not active');
});

it('removal keeps a deny rule', async () => {
  activate(RULE, { ...RULE, id: 'workload.app.never', effect: 'deny', operations: ['sign'] });
  expect(JSON.parse((await run('workload remove app --dry-run --json')).out).rules).toEqual([RULE.id]);
});

it.each([[[APP, `${APP}-2`]], [['spiffe://example.org/workload/*']]])(
  'removal refuses a rule for %j',
  async (workloads) => {
    activate({ ...RULE, workloads });
    expect((await run('workload remove app')).err).toContain('covers other workloads');
  },
);

it('does not add an issuer whose other workloads an existing rule would admit', async () => {
  activate({ ...RULE, id: 'all-ci', workloads: ['spiffe://example.org/github/**'] });
  expect((await plan(`--github acme/app ${IDS}`)).err).toContain('the rule all-ci would grant access too');
});

it("does not give a workload's name to another identity", async () => {
  activate(RULE);
  expect((await plan(`--key a/c --spiffe-id ${APP}-3`)).err).toContain(`belongs to ${APP}`);
});

it('does not allow raw signing with a key that signs JWTs', async () => {
  activate({ ...RULE, operations: ['sign-jwt'] });
  expect((await plan()).err).toContain('both sign and typed signing');
});

it.each([{ state: 'compromised' }, { purpose: 'mac' }, { algorithms: ['ES384'] }])(
  'does not reuse a key with %j',
  async (difference) => {
    cli.answers('ListKeyVersions', {
      keys: [{ key: 'a/b', state: 'active', purpose: 'sign', algorithms: ['ES256'], ...difference }],
    });
    expect((await plan('--algorithm ES256')).err).toContain('needs an active ES256 key');
  },
);

it('neither guesses the issuer nor ignores --jwks-file', async () => {
  const issuers = ['one', 'two'].map((name) => ({
    name,
    type: 'kubernetes',
    issuer: `https://${name}.invalid`,
  }));
  writeFileSync(
    cli.path('.lastmile/lastmile.yaml'),
    `attestation: ${JSON.stringify({ audience: 'https://a.example', self_signed: true, issuers })}\n`,
    { flag: 'a' },
  );
  const flags = '--kubernetes a/b --issuer https://two.invalid';
  expect((await plan('--kubernetes a/b')).err).toContain('several kubernetes issuers');
  expect(JSON.parse((await plan(flags)).out).rule.evidence).toEqual({ issuer: ['two'] });
  expect((await plan(`${flags} --jwks-file keys.json`)).err).toContain('gets its keys elsewhere');
});

it("does not overwrite someone else's edits of the policy", async () => {
  writeFileSync(POLICY, '# an edit\n', { flag: 'a' });
  expect((await plan()).err).toContain('edits that are not active');
});

it('does not overwrite a policy that is edited while the command runs', async () => {
  activate(RULE);
  writeFileSync(cli.path('.lastmile/client/app.json'), JSON.stringify({ spiffeId: APP, workloadApi: true }));
  onTestFinished(() => rmSync(cli.path('.lastmile/client/app.json')));
  cli.broker.answers.set('ListKeyVersions', () => {
    writeFileSync(POLICY, '# an edit\n', { flag: 'a' });
    return { keys: [{ key: 'a/b', state: 'active', purpose: 'sign', algorithms: ['ES256'] }] };
  });
  expect((await run('workload add app --key a/b --allow sign')).err).toContain('edits that are not active');
});

it('reports a change for a new key, rule or profile, and none otherwise', async () => {
  const changed = async () => JSON.parse((await plan()).out).changed;
  const key = { key: 'a/b', state: 'active', purpose: 'sign', algorithms: ['ES256'] };
  const files = ['app.json', 'app.pem'].map((name) => cli.path(`.lastmile/client/${name}`));
  onTestFinished(() => {
    for (const file of files) rmSync(file, { force: true });
  });
  const { rule } = JSON.parse((await plan()).out);
  activate(rule);
  cli.answers('ListKeyVersions', { keys: [key] });
  expect(await changed()).toBe(true);

  const svid = await (await SvidIssuer.create()).issue(APP);
  writeFileSync(files[1], svid.certificate);
  writeFileSync(files[0], JSON.stringify({ certificate: 'client/app.pem', key: 'pki/payments.key' }));
  expect(await changed()).toBe(false);
  activate();
  expect(await changed()).toBe(true);
  activate(rule);
  cli.answers('ListKeyVersions', {});
  expect(await changed()).toBe(true);
});

it('removal reports a change only while the workload has a rule, or certificates that have not ended', async () => {
  const workload = 'spiffe://example.org/ns/payments/sa/api';
  const subject = cutOffSubject({ workload, time: new Date().toISOString(), admitted: [], isRemoval: true });
  onTestFinished(() => cli.answers('ListFreezes', {}));
  const changed = async () =>
    JSON.parse((await run('workload remove payments --dry-run --json')).out).changed;
  expect(await changed()).toBe(true);
  cli.answers('ListFreezes', { freezes: [{ kind: 'cut-off', subject }] });
  expect(await changed()).toBe(false);
  activate({ ...RULE, id: 'workload.payments.a.b', workloads: [workload] });
  expect(await changed()).toBe(true);
});

it('removes a named limit with the last rule that lists it, and keeps one that another rule lists', async () => {
  const limit = '{ max: 5, per: 1h, by: key }';
  const rules = [
    { ...RULE, operations: ['sign'], limits: ['own', 'shared'] },
    { ...RULE, id: 'other', workloads: [`${APP}-2`], operations: ['sign'], limits: ['shared'] },
  ];
  const listed = rules.map((rule) => `  - ${JSON.stringify(rule)}\n`).join('');
  writeFileSync(POLICY, `version: 1\nlimits:\n  own: ${limit}\n  shared: ${limit}\nrules:\n${listed}`);
  cli.answersPolicy(readFileSync(POLICY));
  expect(await run('workload remove app --dry-run')).toMatchObject({ code: 0 });
});

it.each([
  ['a JWT', APP, { evidence: { from: 'file', path: 'token' }, key: 'app.key' }],
  ['an ID of another trust domain', 'spiffe://partner.example/app', { workloadApi: true }],
])('removal stores no cut-off for a workload with %s', async (_what, spiffeId, identity) => {
  const profile = cli.path('.lastmile/client/app.json');
  writeFileSync(profile, JSON.stringify({ spiffeId, ...identity }));
  onTestFinished(() => rmSync(profile));
  activate({ ...RULE, workloads: [spiffeId] });
  expect(JSON.parse((await run('workload remove app --json')).out).endsCertificates).toBe(false);
});

it('removal exits 5 while another rule admits the workload, until it is frozen', async () => {
  onTestFinished(() => cli.answers('ListFreezes', {}));
  activate(RULE, { ...RULE, id: 'everyone', workloads: ['spiffe://example.org/workload/*'] });
  const { code, err } = await run('workload remove app');
  expect([code, err]).toEqual([5, expect.stringMatching(/everyone.*lastmile freeze workload/s)]);
  activate(RULE, { ...RULE, id: 'everyone', workloads: ['spiffe://example.org/workload/*'] });
  cli.answers('ListFreezes', { freezes: [{ kind: 'workload', subject: APP }] });
  expect((await run('workload remove app')).code).toBe(0);
});

it('removal ends the certificates before it proposes anything, and not in a dry run', async () => {
  activate(RULE);
  const frozen: unknown[] = [];
  cli.broker.answers.set('Freeze', (request) => ({ log: { leafIndex: frozen.push(request.subject) } }));
  cli.broker.answers.delete('ProposePolicy');
  await run('workload remove app --dry-run');
  expect(frozen).toEqual([]);
  expect((await run('workload remove app')).code).toBe(1);
  expect(frozen).toEqual([expect.stringContaining(`${APP}@`)]);
});
