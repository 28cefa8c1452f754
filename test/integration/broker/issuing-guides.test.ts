/** Follows docs/guides/sign-jwt.md and the first section of issue-certificates.md on a development instance. */

import { execFileSync } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { createLocalJWKSet, jwtVerify } from 'jose';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { putFile } from '../../fakes/instance-config.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const page = (name: string): string => readFileSync(join(ROOT, `docs/guides/${name}.md`), 'utf8');
const blocks = (text: string, language: string): string[] =>
  [...text.matchAll(/^```(\w*)\n(.*?)^```/gms)]
    .filter((match) => match[1] === language)
    .map((match) => match[2]!);

let instance: RunningInstance;
let cwd: string;
const lastmile = (line: string) => typeIn(cwd, words(line).slice(1));
const succeeded = { code: 0 };

beforeAll(async () => {
  const [, listener] = blocks(page('sign-jwt'), 'yaml');
  instance = await startInstance({
    prepare: (directory) => {
      const config = join(directory, 'lastmile.yaml');
      const listen = `listen:\n${listener!.replace(':7446', ':0')}`;
      writeFileSync(config, readFileSync(config, 'utf8').replace('listen:\n', listen));
    },
  });
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'));
  const guide = new Guide('docs/guides/sign-jwt.md', { cwd, instead: { 'lastmile serve': () => '' } });
  guide.take('2.');
  await guide.follow('2.');
});
afterAll(() => instance?.stop());

it('signs a JWT that jose verifies through JWKS, and denies a longer lifetime', async () => {
  const guide = page('sign-jwt').replaceAll(':7446', `:${instance.publicationPort}`);
  const [sign, tooLong, query] = guide.match(/^lastmile (?:sign-jwt|audit) .*/gm)!;
  writeFileSync(join(cwd, 'claims.json'), blocks(guide, 'json')[0]!);
  writeFileSync(join(cwd, 'verify.mjs'), blocks(guide, 'js')[0]!);

  expect(await lastmile(sign)).toMatchObject(succeeded);
  const env = { NODE_EXTRA_CA_CERTS: /^NODE_EXTRA_CA_CERTS=(\S+) node verify.mjs$/m.exec(guide)![1] };
  expect(execFileSync(process.execPath, ['verify.mjs'], { cwd, env, encoding: 'utf8' })).toContain(
    "sub: 'order-42'",
  );
  expect((await lastmile(tooLong!)).err).toContain('POLICY_DENIED');
  expect((await lastmile(query!)).out).toMatch(/deny .*POLICY_DENIED\n.*allow .*payments-mints-jwts/);
});

it('exports a key set that verifies every JWT through two rotations and a rollback', async () => {
  const [sign, , exportKeys] = page('sign-jwt').match(/^lastmile (?:sign-jwt|public-key) .*/gm);
  const read = (name: string): string => readFileSync(join(cwd, name), 'utf8').trim();
  const tokens: string[] = [];
  async function keysAfter(change: string) {
    const line = `lastmile keys ${change.replace('KEY', 'payments/statements')} --reason test --as operator`;
    for (const command of [sign, line, exportKeys]) expect(await lastmile(command)).toMatchObject(succeeded);
    tokens.push(read('token.jwt'));
    return createLocalJWKSet(JSON.parse(read('jwks.json')));
  }

  const first = ['prepare KEY', 'activate KEY@2', 'deactivate KEY@1'];
  for (const change of [...first, 'prepare KEY', 'activate KEY@3', 'rotation roll-back KEY']) {
    const keys = await keysAfter(change);
    for (const token of tokens) expect((await jwtVerify(token, keys)).payload.sub).toBe('order-42');
  }
  await expect(jwtVerify(tokens[0], await keysAfter('compromise KEY@1'))).rejects.toThrow(
    'no applicable key',
  );

  const print = 'lastmile public-key payments/statements --with-previous --as payments';
  expect((await lastmile(`${print} --format openssh`)).out.match(/^ecdsa-/gm)).toHaveLength(2);
  expect(JSON.parse((await lastmile(`${print} --json`)).out)).toMatchObject(JSON.parse(read('jwks.json')));
});

it('issues a certificate that OpenSSL verifies', async () => {
  const guide = page('issue-certificates');
  const [selfSign, request, sign, verify] = guide.match(/^(?:lastmile|openssl) .*/gm)!;
  const openssl = (line: string) =>
    execFileSync('openssl', words(line).slice(1), { cwd, encoding: 'utf8', stdio: 'pipe' });

  expect(await lastmile(selfSign)).toMatchObject(succeeded);
  const issuer = readFileSync(join(cwd, 'ca.pem'), 'utf8').trim().replaceAll('\n', '\n      ');
  const profile = blocks(guide, 'yaml')[0]!.replace(/-----BEGIN.*END CERTIFICATE-----/s, issuer);
  const policy = readFileSync(join(instance.directory, 'policy.yaml'), 'utf8');
  await putFile(
    instance,
    'policy.yaml',
    policy
      .replace(/^certificateProfiles:\n/m, `$&${profile}`)
      .replace('profiles: [root]', /`(profiles: .*?)`/.exec(guide)![1]),
  );
  expect(await lastmile('lastmile policy reload')).toMatchObject(succeeded);
  openssl(request!);
  expect(await lastmile(sign!)).toMatchObject(succeeded);
  expect(openssl(verify!)).toBe('api.pem: OK\n');
  openssl('openssl req -x509 -key api.key -subj /CN=api.example.org -out api.pem');
  expect(() => openssl(verify!)).toThrow('verification failed');
});
