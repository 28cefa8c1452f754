import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { MAIN, startInstance } from '../../fakes/instance/instance.ts';
import { counterpart, MAVEN } from '../support.ts';
import { PASSWORD, signIn, startKeycloak } from './keycloak.ts';

vi.setConfig({ testTimeout: 300_000 });

const ON_CALL = 'cn=On "call": Zürich #1';
const person = (username: string, id: string, group: string) => ({
  id,
  username,
  enabled: true,
  firstName: username,
  lastName: 'Müller',
  email: `${username}@example.org`,
  groups: [group],
  credentials: [{ type: 'password', value: PASSWORD }],
});

/** Keycloak's defaults, and the settings in docs/guides/single-sign-on.md. */
const REALM = {
  groups: ['auditors', 'former-auditors', ON_CALL].map((name) => ({ name })),
  users: [
    person('anna', 'u_1', 'auditors'),
    person('ben', 'u2', ON_CALL),
    person('cleo', 'u3', 'former-auditors'),
  ],
  clients: [
    {
      clientId: 'lastmile-cli',
      publicClient: true,
      redirectUris: ['http://127.0.0.1/callback'],
      attributes: {
        'oauth2.device.authorization.grant.enabled': 'true',
        'pkce.code.challenge.method': 'S256',
      },
      protocolMappers: [
        {
          name: 'groups',
          protocol: 'openid-connect',
          protocolMapper: 'oidc-group-membership-mapper',
          config: { 'claim.name': 'groups', 'full.path': 'false', 'id.token.claim': 'true' },
        },
      ],
    },
  ],
};

counterpart('single sign-on with Keycloak', [MAVEN], () => {
  const opened = new AsyncDisposableStack();
  let env: { LASTMILE_INSTANCE: string; NODE_EXTRA_CA_CERTS: string };
  const run = (line: string, ...more: string[]) =>
    typeIn(env.LASTMILE_INSTANCE, [...line.split(' '), ...more], '', env);
  const refused = (reason: string) => ({ code: 1, err: expect.stringContaining(reason) });

  /** Starts a process, because Node reads NODE_EXTRA_CA_CERTS only at start-up. */
  async function logIn(username: string, ...options: string[]) {
    const ended = Promise.withResolvers<{ code: unknown; out: string; err: string }>();
    const child = execFile(process.execPath, [MAIN, 'login', ...options], { env }, (error, out, err) =>
      ended.resolve({ code: error ? error.code : 0, out, err }),
    );
    opened.defer(() => void child.kill());
    const prompt = await new Promise<string>((resolve) => child.stderr?.once('data', resolve));
    const [, link, userCode] = /open (\S+)(?: and enter (\S+))?/.exec(prompt) ?? [];
    if (link === undefined) throw new Error(prompt);
    await signIn(link, username, userCode);
    return ended.promise;
  }

  beforeAll(async () => {
    const directory = await mkdtemp(join(tmpdir(), 'lastmile-keycloak-'));
    opened.defer(() => rm(directory, { recursive: true }));
    const { issuer, certificate } = await startKeycloak(directory, REALM, opened);
    const instance = await startInstance({ fixedPorts: true });
    opened.defer(async () => void (await instance.stop()));
    env = { LASTMILE_INSTANCE: instance.directory, NODE_EXTRA_CA_CERTS: certificate };
    const { code, err } = await run(
      `client sso --issuer ${issuer} --client-id lastmile-cli --role auditors=auditor`,
      ...['--role', `${ON_CALL}=operator`, '--issuer-ca', certificate],
    );
    expect(code, err).toBe(0);
  });
  afterAll(() => opened.disposeAsync());

  test('an auditor logs in with a browser, is recorded by name and email, and can be frozen by the escaped ID', async () => {
    const { out, err } = await logIn('anna', '--as', 'sso-auditor');
    expect(out, err).toContain('spiffe://example.org/sso/auditor/u_5f1 ');
    const query = 'audit query --key people/ca --json --as sso-auditor';
    const log = await run(query);
    for (const text of ['anna Müller', 'anna@example.org', '/login/u_5f1'])
      expect(Buffer.from(log.out, 'latin1').toString(), log.err).toContain(text);
    expect(await run('policy reload --as sso-auditor')).toMatchObject(refused('POLICY_DENIED'));
    await run('freeze workload spiffe://example.org/login/u_5f1 --reason left');
    expect(await run(query)).toMatchObject(refused('FROZEN'));
  });

  test('an operator logs in with a device code, at a client that requires PKCE', async () => {
    const { out, err } = await logIn('ben', '--as', 'sso-operator', '--device');
    expect(out, err).toContain('spiffe://example.org/sso/operator/u2 ');
    expect(await run('policy show --as sso-operator')).toMatchObject({ code: 0 });
  });

  test('a person outside the groups cannot log in', async () => {
    expect(await logIn('cleo', '--as', 'sso-auditor')).toMatchObject(refused('EVIDENCE_UNTRUSTED'));
  });
});
