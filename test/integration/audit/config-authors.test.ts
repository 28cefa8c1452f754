/** Edits lastmile.yaml under a real broker, and reads who changed what from the periodic report. */

import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { policyHash } from '../../../broker/server/policy/history.ts';
import { setYamlValue } from '../../../policy/source/edit.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator } from '../../fakes/instance/instance-clients.ts';

let instance = await startInstance();
afterAll(() => instance.stop());

const { directory } = instance;
const FILE = join(directory, 'lastmile.yaml');
const id = (name: string) => `spiffe://example.org/human/${name}`;
const run = (line: string) =>
  typeIn(directory, [...line.split(' '), '--timeout', '60'], '', { LASTMILE_INSTANCE: directory });

async function changeOf(name: string) {
  const { accessChanges } = JSON.parse((await run('audit report --json')).out);
  return accessChanges.filter(({ risks }) => risks.some(({ who }) => who === id(name)));
}

async function announce(before: Buffer, after: Buffer): Promise<string> {
  const admin = await operator(instance);
  const configEdit = { before: policyHash(before), after: policyHash(after) };
  const { editRefusal } = await admin.admin('GetPolicy', { configEdit }).finally(() => admin.close());
  return editRefusal;
}

it('names the operator whose `client add` made an administrator', async () => {
  expect(await run('client add frank --role administrators')).toMatchObject({ code: 0 });
  expect(await changeOf('frank')).toMatchObject([
    { by: id('operator'), author: `announced by ${id('operator')}` },
  ]);
});

it('refuses a claim to the content that the file already has', async () => {
  expect(await announce(Buffer.from('earlier'), readFileSync(FILE))).toContain('already has this content');
});

it('says what a restart changed, and who announced it', async () => {
  const before = readFileSync(FILE);
  const added = setYamlValue(before.toString(), ['administrators', 2], id('eve'));
  const after = Buffer.from(setYamlValue(added, ['renewal', 'workloads'], ['spiffe://example.org/host']));
  expect(await announce(before, after)).toBe('');
  await instance.end();
  writeFileSync(FILE, after);
  instance = await serveInstance({ parent: dirname(directory), directory });
  const [change] = await changeOf('eve');
  expect(change).toMatchObject({ danger: 'new-administrator', by: id('operator'), isComplete: true });
  expect(change.lines).toContainEqual(expect.stringMatching(/^renewal\.workloads: .* -> .*\/host/));
});
