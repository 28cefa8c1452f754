import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { SignJWT } from 'jose';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parseDocument } from 'yaml';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { addAgentOperator } from '../../fakes/identity/agent-operator.ts';
import { startTreasury, type Treasury } from '../approvals/treasury.ts';

const ODD_GROUP = `cn=CORP\\n") || true || ("', #ü: *{sub}/$&`;
const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
let treasury: Treasury;
let issuer: string;
let groups: unknown;
let otherClaims = {};
let isDown = false;

/** Answers discovery, the JWK Set and both steps of the device flow. */
const provider = createServer(async (request, response) => {
  const token = new SignJWT({
    iss: issuer,
    aud: 'cli',
    sub: 'okta|a_1',
    jti: randomUUID(),
    groups,
    email: 'a@example.org',
    ...otherClaims,
  })
    .setProtectedHeader({ alg: 'ES256', kid: '1' })
    .setIssuedAt()
    .setExpirationTime('1h');
  const bodies: Record<string, object> = {
    '/.well-known/openid-configuration': {
      issuer,
      jwks_uri: `${issuer}/keys`,
      device_authorization_endpoint: `${issuer}/device`,
      token_endpoint: `${issuer}/token`,
      id_token_signing_alg_values_supported: ['ES256'],
    },
    '/keys': { keys: [{ ...publicKey.export({ format: 'jwk' }), kid: '1', use: 'sig' }] },
    '/device': {
      device_code: 'd',
      user_code: 'u',
      verification_uri: issuer,
      expires_in: 600,
      interval: 0.001,
    },
    '/token': { access_token: 'a', token_type: 'bearer', id_token: await token.sign(privateKey) },
  };
  response
    .writeHead(isDown ? 503 : 200, { 'content-type': 'application/json' })
    .end(JSON.stringify(bodies[request.url ?? '']));
});

const at = (file: string) => join(treasury.instance.directory, file);
const read = (file: string) => readFileSync(at(file), 'utf8');
const run = (line: string, ...more: string[]) =>
  typeIn(at('.'), [...line.split(' '), ...more], '', { LASTMILE_INSTANCE: at('.') });
const setUp = (...more: string[]) =>
  run(`client sso --issuer ${issuer} --client-id cli --role audit=auditor`, ...more);
const refused = (words: string) => ({ code: 1, err: expect.stringContaining(words) });

async function output(running: ReturnType<typeof run>) {
  const { code, out, err } = await running;
  expect(code, err).toBe(0);
  return out;
}

function logIn(role: string, memberOf: unknown, claims = {}) {
  otherClaims = claims;
  groups = memberOf;
  return run(`login --device --as sso-${role}`);
}

beforeAll(async () => {
  await once(provider.listen(0, '127.0.0.1'), 'listening');
  issuer = `http://127.0.0.1:${(provider.address() as AddressInfo).port}`;
  treasury = await startTreasury();
});
afterAll(async () => {
  provider.close().closeAllConnections();
  await treasury?.instance.stop();
});

it('changes no settings in a dry run, or while the provider is down', async () => {
  const before = ['policy.yaml', 'lastmile.yaml'].map(read);
  expect(await output(setUp('--dry-run'))).toContain('create people/ca');
  expect(existsSync(at('people-ca.pem'))).toBe(false);
  isDown = true;
  const failed = await setUp();
  isDown = false;
  expect(failed).toMatchObject(refused('503'));
  expect(['policy.yaml', 'lastmile.yaml'].map(read)).toEqual(before);
});

it.each([
  [[], 'give it with --trust-bundle'],
  [['--trust-bundle', 'mistyped.pem'], 'mistyped.pem'],
  [['--trust-bundle', 'policy.yaml'], 'has no PEM certificates'],
  [['--trust-bundle', 'pki/operator.key'], 'has no PEM certificates'],
])('refuses %j from an operator who uses a SPIFFE agent, and writes no profile', async (flags, message) => {
  await addAgentOperator(at('.'), 'spire');
  rmSync(at('client/sso-auditor.json'), { force: true });
  const { code, err } = await setUp('--as', 'spire', ...flags);
  expect(err).toContain(message);
  expect(code).toBe(2);
  expect(existsSync(at('client/sso-auditor.json'))).toBe(false);
});

it('resumes, lets a member log in, and changes nothing when it is repeated', async () => {
  await output(setUp());
  const files = ['policy.yaml', 'lastmile.yaml', 'people-ca.pem', 'client/sso-auditor.json'];
  const first = files.map(read);
  expect(await output(setUp())).not.toMatch(/create|update|add to|set in/);
  expect(JSON.parse(await output(setUp('--json'))).changed).toBe(false);
  expect(files.map(read)).toEqual(first);
  expect(await output(logIn('auditor', ['audit']))).toContain('/sso/auditor/okta_7ca_5f1 ');
  expect(await output(run('audit query --key people/ca --json --as sso-auditor'))).toContain('a@example.org');
  expect(
    await output(run('audit query --issuer sso --claim email=a@example.org --count-by workload')),
  ).toContain('/login/okta_7ca_5f1');
});

it('lets a member log in with the --trust-bundle of an operator who uses a SPIFFE agent', async () => {
  await addAgentOperator(at('.'), 'spire');
  rmSync(at('client/sso-auditor.json'), { force: true });
  await output(setUp('--as', 'spire', '--trust-bundle', 'pki/ca.crt'));
  expect(JSON.parse(read('client/sso-auditor.json')).trustBundle).toBe('pki/ca.crt');
  await output(logIn('auditor', ['audit']));
  await output(run('audit query --limit 1 --as sso-auditor'));
});

it("adds a group whose name stays text, and gives no group another's role", async () => {
  await output(setUp('--role', `${ODD_GROUP}=operator`));
  await output(logIn('operator', [ODD_GROUP]));
  await output(run('policy show --as sso-operator'));
  expect(await logIn('operator', ['audit'])).toMatchObject(refused('POLICY_DENIED'));
  expect(await logIn('auditor', '["audit"]')).toMatchObject(refused('EVIDENCE_UNTRUSTED'));
});

it('lets a person in 200 groups log in to each role, and finds them without an email address', async () => {
  const many = Array.from({ length: 198 }, (_, i) => `group-${i}`.padEnd(100, '.'));
  const person = { sub: 'many', email: undefined, preferred_username: 'many@example.org' };
  for (const role of ['auditor', 'operator'])
    await output(logIn(role, [...many, 'audit', ODD_GROUP], person));
  await output(run('policy show --as sso-operator'));
  expect(await logIn('operator', [...many, 'audit'], person)).toMatchObject(refused('POLICY_DENIED'));
  const query = 'audit query --issuer sso --claim preferred_username=many@example.org --count-by workload';
  expect(await output(run(query))).toContain('/login/many');

  const before = read('policy.yaml');
  const loginUnderDenyRule = async (group: string) => {
    const policy = parseDocument(before);
    policy.addIn(['rules'], {
      id: 'later',
      effect: 'deny',
      workloads: ['spiffe://example.org/login/*'],
      keys: ['people/ca'],
      operations: ['sign-certificate'],
      when: `claims.sso.groups.hasItem("${group}")`,
    });
    writeFileSync(at('policy.yaml'), String(policy));
    await output(run('policy reload'));
    return await logIn('auditor', [...many, 'audit'], person);
  };
  expect(await loginUnderDenyRule(many[7] ?? '')).toMatchObject(refused('POLICY_DENIED'));
  expect(await loginUnderDenyRule('contractors')).toMatchObject({ code: 0 });
  writeFileSync(at('policy.yaml'), before);
  await output(run('policy reload'));
});

it('shows a login with `whoami`', async () => {
  await output(logIn('auditor', ['audit']));
  expect(await output(run('whoami --as sso-auditor'))).toMatch(
    /person: .*sso\/auditor\/okta_7ca_5f1\nlogin ID: .*login\/okta_7ca_5f1\n.*claim email = a@example.org/s,
  );
  expect(JSON.parse(await output(run('whoami --as sso-auditor --json')))).toMatchObject({
    spiffeId: 'spiffe://example.org/sso/auditor/okta_7ca_5f1',
    evidence: [{ issuer: 'sso', bearer: true }],
  });
});

it.each([
  ['missing', undefined, {}, 'is missing from the JWT: the issuer sso requires it'],
  ['overage', undefined, { _claim_names: { groups: 'src1' } }, 'group overage'],
  ['flagged', undefined, { hasgroups: true }, 'group overage'],
  ['outsider', ['others'], {}, 'does not have a value required'],
])(
  'tells the person %s why the groups do not admit them, and logs who it was',
  async (sub, list, more, why) => {
    const person = { sub, email: `${sub}@example.org`, ...more };
    expect(await logIn('auditor', list, person)).toMatchObject(refused(why));
    expect(await output(run('audit query --decision deny --json'))).toContain(person.email);
  },
);

it('resumes if the policy file already has its change', async () => {
  const before = read('policy.yaml');
  await output(setUp('--role', 'audit=approver'));
  const after = read('policy.yaml');
  writeFileSync(at('policy.yaml'), before);
  await output(run('policy reload'));
  writeFileSync(at('policy.yaml'), after);
  await output(setUp('--role', 'audit=approver'));
  await output(logIn('approver', ['audit']));
});

it('under governance, prints the settings and proposes the policy', async () => {
  appendFileSync(at('policy.yaml'), 'governance: { approvals: 1, of: treasury, within: 1d }\n');
  await output(run('policy reload'));
  const before = read('lastmile.yaml');
  expect(await setUp('--role', 'new=auditor')).toMatchObject(refused('require.groups[2]: "new"'));
  expect(read('lastmile.yaml')).toBe(before);
  const { approval, policyHash } = JSON.parse(
    await output(setUp('--role', 'audit=auditors', '--json')),
  ).proposal;
  expect(await output(setUp('--role', 'audit=auditors'))).toContain(approval);
  expect(await logIn('auditors', ['audit'])).toMatchObject(refused('POLICY_DENIED'));
  await output(run(`approvals approve ${approval} --as alice --ssh-key approvers/alice --yes`));
  await output(run(`policy activate --hash ${policyHash} --reason approved`));
  await output(logIn('auditors', ['audit']));
  await output(run('audit query --as sso-auditors'));
});

it("ends a person's logins in every role when the escaped login ID is frozen", async () => {
  await output(logIn('operator', [ODD_GROUP]));
  await output(logIn('auditor', ['audit']));
  await output(run('freeze workload spiffe://example.org/login/okta_7ca_5f1 --reason left'));
  for (const role of ['auditor', 'operator'])
    expect(await run(`audit query --as sso-${role}`)).toMatchObject(refused('FROZEN'));
});

it("a person's activity has their logins and their requests in every role", async () => {
  const line =
    'audit query --person spiffe://example.org/sso/auditor/okta_7ca_5f1 --count-by workload --json';
  const { groups, person } = JSON.parse(await output(run(line)));
  expect(person.loginIds).toEqual(['spiffe://example.org/login/okta_7ca_5f1']);
  expect(groups.map(({ workload }) => workload.replace('spiffe://example.org/', '')).sort()).toEqual(
    ['login', 'sso/auditor', 'sso/auditors', 'sso/operator'].map((prefix) => `${prefix}/okta_7ca_5f1`),
  );
});

it('the review of a person links the login ID to its roles, which the freeze blocks', async () => {
  const review = async (path: string) =>
    JSON.parse(await output(run(`audit access-review --person spiffe://example.org/${path} --json`)));
  const { person, roles } = await review('sso/auditor/okta_7ca_5f1');
  expect(person).toBe('spiffe://example.org/login/okta_7ca_5f1');
  expect(roles.map(({ role }) => role)).toEqual(expect.arrayContaining(['sso.auditor', 'sso.operator']));
  for (const role of roles) expect(role.stoppedBy).toEqual(['the login ID is frozen']);
});
