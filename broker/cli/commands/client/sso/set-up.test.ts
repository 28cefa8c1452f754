// @module-tag heavy

import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { chmodSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../../test/fakes/instance/smallest-config.ts';
import { flawedRule } from '../../../../../test/fakes/policy/findings.ts';
import { profileOf } from '../../../../../test/fakes/policy/tenant-policy.ts';
import { createTrustAnchor } from '../../../../server/ca/trust-anchor.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const at = (file: string) => cli.path(`.lastmile/${file}`);
const DOMAIN = 'spiffe://example.org';
const ISSUER = {
  name: 'sso',
  type: 'oidc',
  issuer: 'https://127.0.0.1',
  audience: 'cli',
  spiffe_id: `${DOMAIN}/login/{sub}`,
  record: ['groups', 'email'],
};
const RULE = { id: 'other', workloads: [`${DOMAIN}/app`], keys: ['a/b'], operations: ['verify'] };
const run = (...more: string[]) =>
  cli.run([
    ...`client sso --issuer ${ISSUER.issuer} --client-id cli --role a=auditor --json`.split(' '),
    ...more,
  ]);
const plan = async (...more: string[]) => JSON.parse((await run('--dry-run', ...more)).out);
const refusal = async (...more: string[]) => (await run('--dry-run', ...more)).err;
const publicKey = () =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'pem' });
const hasKey = (version: object) =>
  cli.answers('GetKey', { versions: [{ state: 'active', purpose: 'sign', ...version }] });

function activate(policy: object) {
  writeFileSync(at('policy.yaml'), stringify({ version: 1, rules: [RULE], ...policy }));
  cli.answersPolicy(readFileSync(at('policy.yaml')));
}

function configure(...issuers: object[]) {
  const tokens = [{ name: 'a', module: '/m.so', label: 'a', pin: { file: 'pin' } }];
  writeFileSync(
    at('lastmile.yaml'),
    SMALLEST_CONFIG + stringify({ tokens, attestation: { audience: 'a', issuers } }),
  );
}

beforeEach(() => {
  for (const file of ['people-ca.pem', 'client/sso-auditor.json']) rmSync(at(file), { force: true });
  configure();
  activate({});
  cli.answers('GetKey', {});
  cli.answers('DiffConfiguration', {});
});

it('admits only the groups, and only verified email addresses', async () => {
  expect((await plan()).configChanges.join()).toContain(
    '"require":{"groups":["a"]},"record":["groups","name","email","preferred_username"]},attestation.issuers[0].record_items.groups: ["a"]',
  );
  expect((await plan('--groups-claim', 'email')).configChanges.join()).toContain('"email_verified":["true"]');
});

it("quotes a group's name and the claim's", async () => {
  const { policyChanges } = await plan('--role', 'cn="x\\=auditor', '--groups-claim', 'cognito:groups');
  expect(policyChanges.rules[1].when).toContain(
    String.raw`claims.sso["cognito:groups"].hasItem("cn=\"x\\") &&`,
  );
});

it('extends an issuer without locking out its other groups', async () => {
  configure(ISSUER);
  expect((await plan()).configChanges.slice(2)).toEqual([
    'attestation.issuers[0].record[2]: "name"',
    'attestation.issuers[0].record[3]: "preferred_username"',
    'attestation.issuers[0].record_items.groups: ["a"]',
  ]);
});

it('records the groups that the issuer requires and that rules test', async () => {
  configure({ ...ISSUER, require: { groups: ['old'] }, record_items: { groups: ['own'] } });
  const when = `claims.sso.groups.hasItem("x\\"") || claims.sso.groups.hasItem('y')`;
  activate({ rules: [{ ...RULE, effect: 'deny', when }] });
  expect((await plan()).configChanges.filter((line) => line.includes('record_items'))).toEqual(
    ['old', 'x"', 'y', 'a'].map(
      (item, i) => `attestation.issuers[0].record_items.groups[${i + 1}]: ${JSON.stringify(item)}`,
    ),
  );
});

it.each([
  's3cret\r\n',
  '{"installed":{"client_id":"cli","client_secret":"s3cret"}}',
  '\ufeff{\n "web": {"client_id":"cli","client_secret":"s3cret"}\n}\n',
  '{"client_secret":"s3cret"}',
])('takes the client secret from %j', async (content) => {
  writeFileSync(at('secret'), content);
  hasKey({ publicKeyPem: publicKey(), replicas: [] });
  cli.answers('ReloadConfiguration', {});
  await run('--client-secret-file', at('secret'));
  expect(JSON.parse(readFileSync(at('client/sso-auditor.json'), 'utf8')).login.clientSecret).toBe('s3cret');
});

it('makes a profile private when it adds a client secret', async () => {
  hasKey({ publicKeyPem: publicKey(), replicas: [] });
  cli.answers('ReloadConfiguration', {});
  await run();
  chmodSync(at('client/sso-auditor.json'), 0o644);
  writeFileSync(at('secret'), 'another');
  await run('--client-secret-file', at('secret'));
  expect(statSync(at('client/sso-auditor.json')).mode & 0o777).toBe(0o600);
});

it.each([
  ['{"installed":{"client_id":"other","client_secret":"s3cret"}}', 'another client'],
  ['{"type":"service_account","private_key":"s3cret"}', 'no client secret'],
  ['{"installed":{"client_secret":"s3cret', 'no client secret'],
  ['id\ns3cret\n', 'several lines'],
])('refuses the secret file %j without quoting it', async (content, message) => {
  writeFileSync(at('secret'), content);
  const err = await refusal('--client-secret-file', at('secret'));
  expect(err).toContain(message);
  expect(err).not.toContain('s3cret');
});

it.each([
  [{ issuer: 'https://127.0.0.2' }, 'two people could share an ID'],
  [{ audience: 'other' }, 'not the client ID'],
  [{ spiffe_id: `${DOMAIN}/login/{email}` }, '`spiffe_id` is not'],
  [{}, 'does not require `email_verified`'],
])('refuses an issuer with %j', async (edit, message) => {
  configure({ ...ISSUER, ...edit });
  expect(await refusal('--groups-claim', 'email')).toContain(message);
});

it.each([
  [{ workloads: [`${DOMAIN}/*/app`] }, 'would also grant access'],
  [{ keys: ['*/ca'], operations: ['sign-certificate'], certificate: { profiles: ['p'] } }, 'issue logins'],
])('refuses if another rule has %j', async (edit, message) => {
  activate({ certificateProfiles: [profileOf('p')], rules: [{ ...RULE, ...edit }] });
  expect(await refusal()).toContain(message);
});

it('gives no login the power to choose the policy', async () => {
  expect((await plan('--role', 'b=operator')).policyChanges.roles[1].allow.methods.join()).not.toMatch(
    /ActivatePolicy|SetTenantPolicy/,
  );
  const role = { id: 'all', members: [`${DOMAIN}/root`], allow: { methods: ['Admin.*'] } };
  activate({ roles: [role] });
  expect(await refusal('--role', 'b=all')).toContain('which a login cannot hold');
  activate({ roles: [{ ...role, members: [`${DOMAIN}/sso/**`] }] });
  expect(await refusal()).toContain('as powerful as an administrator');
});

it('keeps a finding that the active policy has', async () => {
  activate({ rules: [RULE, flawedRule('old-flaw')] });
  expect(await run('--dry-run')).toMatchObject({ code: 0 });
});

it("does not trust a file with another key's certificate", async () => {
  writeFileSync(at('people-ca.pem'), await createTrustAnchor('people', publicKey(), Date.now()));
  expect(await refusal()).toContain('has no certificate for the active version');
});

it('refuses a key that signs raw digests', async () => {
  hasKey({ publicKeyPem: publicKey(), rawSigning: true });
  expect(await refusal()).toContain('could forge a login');
});

it("does not replace another identity's profile", async () => {
  writeFileSync(at('client/sso-auditor.json'), '{}');
  expect(await refusal()).toContain('belongs to another identity');
});

it('reports a change for a missing CA file, profile, issuer or role, and none otherwise', async () => {
  hasKey({ publicKeyPem: publicKey() });
  cli.answers('ReloadConfiguration', {});
  expect(JSON.parse((await run()).out).changed).toBe(true);
  cli.answersPolicy(readFileSync(at('policy.yaml')));
  expect((await plan()).changed).toBe(false);

  for (const file of ['people-ca.pem', 'client/sso-auditor.json']) {
    const content = readFileSync(at(file));
    rmSync(at(file));
    expect((await plan()).changed, file).toBe(true);
    writeFileSync(at(file), content);
  }
  const config = readFileSync(at('lastmile.yaml'));
  configure();
  expect((await plan()).changed).toBe(true);
  writeFileSync(at('lastmile.yaml'), config);
  activate({});
  expect((await plan()).changed).toBe(true);
});

it("certifies each token's own key pair", async () => {
  const keys = [publicKey(), publicKey()];
  hasKey({ replicas: keys.map((publicKeyPem) => ({ publicKeyPem })) });
  cli.answers('ReloadConfiguration', {});
  await run();
  const certificates = readFileSync(at('people-ca.pem'), 'utf8').split(/(?=-----BEGIN)/);
  expect(
    certificates.map((pem) => new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'pem' })),
  ).toEqual(keys);
});

it.each([
  ['--role', 'auditor', 'GROUP=ROLE'],
  ['--role', 'a\nb=auditor', 'GROUP=ROLE'],
  ['--role', 'a=*', 'GROUP=ROLE'],
  ['--role', 'a=constructor', 'there is no role'],
  ['--issuer', 'https://127.0.0.1/.well-known/openid-configuration', 'the `issuer` value'],
  ['--redirect-port', '65536', 'a port from'],
])('rejects %s %j', async (flag, value, message) => {
  expect(await run(flag, value)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});
