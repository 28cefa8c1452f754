// Compares the answers about keys with what requests to a real broker got.

import { afterAll, beforeAll, expect, test } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startInstance } from '../../fakes/instance/instance.ts';

let instance: Awaited<ReturnType<typeof startInstance>>;
beforeAll(async () => {
  instance = await startInstance();
}, 300_000);
afterAll(() => instance.stop());

async function run(line: string, expected = 0): Promise<string> {
  const { directory } = instance;
  const { code, out, err } = await typeIn(directory, line.split(' '), 'message', {
    LASTMILE_INSTANCE: directory,
  });
  expect(code, `${line}: ${err}`).toBe(expected);
  return out;
}
const json = async (line: string) => JSON.parse(await run(`${line} --json`));
const SIGN = 'sign payments/jwt --as payments';

test('an auditor finds the unused keys with one command', async () => {
  await json(SIGN);
  await run('encrypt payments/data --as billing', 1);
  const out = await run('keys unused --as auditor');
  expect(out).toMatch(/^\d+ of \d+ keys have no logged use since .*\nNot logged: `verify`/s);
  expect(out).toMatch(/^payments\/data +1 +no logged use since .* new, refused/m);
  expect(out).not.toMatch(/payments\/jwt|lastmile\/log/);
  expect(out.split('\n').filter((line) => line.length > 100)).toEqual([]);
  expect(await run('keys unused --all')).toMatch(/^payments\/jwt +1 +last used/m);
  const { lastUsedAt } = (await json('keys unused')).keys.find(({ key }) => key === 'payments/jwt');
  const since = new Date(Date.parse(lastUsedAt) + 1).toISOString();
  expect(await run(`keys unused --since ${since}`)).toMatch(/^payments\/jwt +1 +no logged use/m);
});

async function expectCurrent(version: number): Promise<void> {
  for (const line of ['keys list', 'keys show payments/jwt']) {
    const marked = (await json(line)).filter(({ key, current }) => key === 'payments/jwt' && current);
    expect(marked, line).toMatchObject([{ version }]);
  }
  expect(await run('keys list')).toMatch(new RegExp(`^payments/jwt +${version} .* yes$`, 'm'));
  const sections = (await run('keys dossier payments/jwt')).split(/^#+ Version /m);
  expect(sections.filter((text) => /Current\W+yes/.test(text)).map((text) => Number(text[0]))).toEqual([
    version,
  ]);
}

test('the version that is shown as current is the one that signs', { timeout: 120_000 }, async () => {
  await run('public-key payments/jwt --as payments');
  expect(await run('keys rotate payments/jwt --keep 1d --reason test')).toMatch(
    /^payments\/jwt@2 takes over once its clients have fetched it, not before .{16} UTC\n$/,
  );
  await expectCurrent((await json(SIGN)).version);
  for (const [verb, version] of [
    ['activate', 2],
    ['suspend', 1],
    ['resume', 2],
  ] as const) {
    await run(`keys ${verb} payments/jwt@2 --reason test`);
    expect(await json(SIGN)).toMatchObject({ version });
    await expectCurrent(version);
  }
  await run('freeze key payments/jwt --reason test');
  await expectCurrent(2);
});
