import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { typeIn } from '../../../../test/fakes/commands/terminal.ts';
import { SvidIssuer } from '../../../../test/fakes/identity/svid-files.ts';

const cwd = mkdtempSync(join(tmpdir(), 'lastmile-login-'));
const profiles = join(cwd, '.lastmile/client');
mkdirSync(profiles, { recursive: true });
afterAll(() => rmSync(cwd, { recursive: true }));

const login = {
  issuer: 'https://login.invalid',
  clientId: 'cli',
  key: 'people/ca',
  profile: 'person',
  prefix: 'spiffe://example.org/sso',
};

function run(command: string, profile: object) {
  writeFileSync(join(profiles, 'sso.json'), JSON.stringify(profile));
  return typeIn(cwd, [command, '--as', 'sso']);
}

test.each([
  ['has no `login` block', {}],
  ['target: is missing', { login }],
  ['key: remove it', { login, key: 'client/operator_key.pem' }],
  ['must use https', { login: { ...login, issuer: 'http://127.0.0.1.invalid' } }],
  ['login.prefix', { login: { ...login, prefix: `${login.prefix}/` } }],
  ['login.lifetime', { login: { ...login, lifetime: 'a day' } }],
  ['client_id', { login: { ...login, client_id: 'cli' } }],
])(
  '`login` rejects an invalid client profile before contacting the identity provider: %s',
  async (message, profile) => {
    expect(await run('login', profile)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
  },
);

test('advises logging in if the certificate is missing or has expired', async () => {
  expect((await run('freezes', { login })).err).toMatch(/not logged in\nnext: .*lastmile login --as sso/);
  const validity = { notBefore: new Date('2020-01-01'), notAfter: new Date('2020-01-02') };
  const { certificate } = await (await SvidIssuer.create()).issue(`${login.prefix}/u1`, validity);
  writeFileSync(join(profiles, 'sso.login.pem'), certificate);
  expect((await run('freezes', { login })).err).toMatch(
    /expired at 2020-01-02.*\nnext: .*lastmile login --as sso/,
  );
});

test("does not use a person's login as a workload", async () => {
  writeFileSync(join(profiles, 'sso.json'), JSON.stringify({ login }));
  expect((await typeIn(cwd, ['keys', 'mine', '--as', 'sso'])).err).toContain("is a person's login");
});
