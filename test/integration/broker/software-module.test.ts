/** SoftHSM2 under a hardware profile is reported as a software token. */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';

let instance: RunningInstance;

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) => editYaml({ directory }, (yaml) => yaml.setIn(['tokens', 0, 'profile'], 'luna')),
  });
});
afterAll(() => instance?.stop());

async function json(line: string) {
  const { directory } = instance;
  const { out, err } = await typeIn(directory, [...line.split(' '), '--json', '--instance', directory]);
  expect(out, err).not.toBe('');
  return JSON.parse(out);
}

it('raises the alarm, and lists the token as software', async () => {
  const { alarms, tokens } = await json('status --as operator');
  expect(alarms).toContainEqual(
    expect.objectContaining({ id: 'token-not-hardware', summary: 'software token: a' }),
  );
  expect(tokens[0]).toMatchObject({ name: 'a', software: true, custody: 'software' });
});

it('logs the token as software', async () => {
  const entries = async (kind: string) =>
    (await json(`audit query --kind ${kind} --as auditor`)).entries.map(({ entry }) => entry);
  const [manifest] = await entries('software-generation');
  expect(manifest.detail.tokens[0]).toMatchObject({ name: 'a', mode: 'software token' });
  expect(new Set((await entries('key-proof')).map(({ detail }) => detail.custody))).toEqual(
    new Set(['software']),
  );
});

it('still places a new key on that token alone, as on an HSM beside a software token', async () => {
  await json('keys create placed/k --purpose sign --algorithm ES256 --as operator');
  const { tokens } = await json('status --as operator');
  const { entries } = await json('audit query --kind key-proof --key placed/k --as auditor');
  expect(entries.map(({ entry }) => entry.detail.token)).toEqual([tokens[0].serial]);
});
