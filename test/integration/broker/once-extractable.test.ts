import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { placeForeign } from '../../fakes/instance/instance-tokens.ts';

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance();
});
afterAll(() => instance?.stop());

async function run(line) {
  const ended = await typeIn(
    instance.directory,
    `${line} --as operator --instance . --timeout 120`.split(' '),
  );
  expect(ended.code, ended.err).toBe(0);
  return ended;
}
const place = (ckaId, more) =>
  placeForeign(
    { directory: instance.directory, token: 'a' },
    { make: 'pair', type: 'ec', narrow: true, ckaId, label: `old-${ckaId}`, ...more },
  );
const importKey = (ckaId, option) =>
  run(`keys import old/${ckaId} --purpose sign --algorithm ES256 --token a --cka-id ${ckaId} ${option}`);

it('warns when importing a once-extractable key, and still shows that after a restart', async () => {
  await place('a1', { onceExtractable: true });
  const { out, err } = await importKey('a1', '--json');
  expect(err).toMatch(/^warning: old\/a1 .*extractable/);
  expect(JSON.parse(out).version.onceExtractable).toBe(true);
  await instance.end();
  instance = await instance.serveAgain();
  await expect.poll(async () => (await run('keys show old/a1')).out).toMatch(/^once extractable: +yes/m);
});

it('warns when importing a key that was not sensitive until --narrow restricted its attributes', async () => {
  await place('a2', { notSensitive: true });
  expect((await importKey('a2', '--narrow')).err).toMatch(/^warning: old\/a2 .*extractable/);
});

it('shows no extractability warning for an imported key that was never extractable, or for a key that the broker replicated', async () => {
  await place('a3');
  expect((await importKey('a3', '--as-is')).err).toBe('');
  for (const key of ['old/a3', 'payments/jwt'])
    expect((await run(`keys show ${key}`)).out).not.toContain('extractable');
});

it('`inventory --adopt` warns when it imports a key that was once extractable', async () => {
  await place('a4', { onceExtractable: true });
  const { out, err } = await run('inventory --adopt --yes --json');
  expect(JSON.parse(out).results).toMatchObject([{ adopted: true, onceExtractable: true }]);
  expect(err).toMatch(/warning: \S*old-a4 .*extractable/);
});
