// @module-tag slow

// A newcomer's first commands, against a development instance.

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { VERBS, words } from '../../conformance/lastmile-program.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance();
});
afterAll(() => instance.stop());

const run = (line, stdin = 'hello') =>
  typeIn(instance.directory, words(line), stdin, { LASTMILE_INSTANCE: instance.directory });

test("the README's JWT example works", async () => {
  const readme = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8');
  const [, claims, line] = /^\$ echo '(.*)' \| lastmile (sign-jwt .*)$/m.exec(readme);
  expect(await run(line, claims)).toMatchObject({ code: 0, err: '' });
  const [, payload] = readFileSync(`${instance.directory}/token.jwt`, 'utf8').split('.');
  expect(JSON.parse(Buffer.from(payload, 'base64url'))).toMatchObject(JSON.parse(claims));
});

test('init prints the next commands, for the directory that it created', async () => {
  const [first, second] = ['one', 'two'].map((name) => `${instance.directory}/instance ${name}`);
  const { next } = JSON.parse(await runLastmile(['init', '--directory', first, '--json']));
  expect(next[0]).toBe(`lastmile serve --instance '${first}'`);
  expect(await runLastmile(['init', '--directory', second])).toContain(
    `  lastmile serve --instance '${second}'\n`,
  );
});

test('`whoami` prints the same output as `identity show`', async () => {
  const whoami = await run('whoami --as payments');
  expect(whoami.out).toContain(PAYMENTS);
  expect(whoami).toEqual(await run('identity show --as payments'));
});

test.each([
  ['sign payments/jwt --as billing', 'get-public-key payments/jwt'],
  ['sign payments/jwt --algorithm ES256 --as billing', 'sign payments/jwt ES256'],
  ['mac payments/webhook --as billing', 'mac payments/webhook'],
  ['encrypt payments/data --out sealed --as billing', 'generate-data-key payments/data', 'x'.repeat(100_000)],
])('the denial of `%s` prints a policy explain command that runs', async (line, request, stdin) => {
  const { explain } = JSON.parse((await run(`${line} --json`, stdin)).err).error;
  expect(await run(explain.replace('lastmile ', ''))).toMatchObject({
    code: 0,
    out: expect.stringMatching(new RegExp(`^deny: no rule allows it.*request: +${request}`, 's')),
  });
});

test('a denied administrative command does not suggest `policy explain`', async () => {
  const { code, err } = await run('status --as payments');
  expect(code).toBe(1);
  expect(err).not.toContain('policy explain');
});

test('the SDK infers the only algorithm of a key, and refuses to choose among several', async () => {
  await using payments = await workload(instance, 'payments');
  const input = { key: 'payments/jwt', message: 'hello' };
  const { signature } = await payments.sign(input);
  expect(await payments.verify({ ...input, signature })).toMatchObject({ valid: true });
  expect(await payments.verify({ ...input, signature, algorithm: 'ES256' })).toMatchObject({ valid: true });

  expect(
    await run('keys create billing/rsa --purpose sign --algorithm RS256 --algorithm RS384'),
  ).toMatchObject({ code: 0 });
  await using billing = await workload(instance, 'billing');
  await expect(billing.sign({ ...input, key: 'billing/rsa' })).rejects.toMatchObject({
    reason: 'REQUEST_INVALID',
    message: expect.stringContaining('RS256, RS384'),
  });
});

test('every command takes --json', () => {
  const without = VERBS.filter(
    ({ isGroup, command }) => !isGroup && !command.options.some(({ long }) => long === '--json'),
  );
  expect(without.map(({ path }) => path)).toEqual([]);
});

test.each([
  ['wh', 'whoami'],
  ['keys rotation pa', 'pause'],
  ['sign payments/jwt --alg', '--algorithm'],
  ['sign payments/jwt README', ''],
])('bash completes `lastmile %s` to `%s`', async (typed, expected) => {
  const script = await runLastmile(['completion', 'bash']);
  const complete = `COMP_WORDS=(lastmile ${typed}); COMP_CWORD=${words(typed).length}; _lastmile; echo "\${COMPREPLY[*]}"`;
  expect(execFileSync('bash', { input: `${script}${complete}`, encoding: 'utf8' })).toBe(`${expected}\n`);
});
