// @module-tag slow

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { belowReplicaCount, readmit, zeroise } from '../../demos/rotation/zeroised-token.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, status, untilStatus } from '../../fakes/instance/instance-clients.ts';
import { initialiseAgain, restoreElsewhere } from '../../fakes/instance/instance-tokens.ts';

/** Runs a series of token maintenance procedures on one live instance. */
let instance: RunningInstance;
let admin: ControlClient;
/** `/FIRMWARE/MODE` of SoftHSM. */
let rest: string;

beforeAll(async () => {
  instance = await startInstance();
  admin = await operator(instance);
  rest = `/${(await status(admin)).tokens[0]!.firmware}/unknown`;
});
afterAll(async () => {
  admin?.close();
  await instance?.stop();
});

const run = (line: string): Promise<string> =>
  runLastmile([...words(line).slice(1), '--instance', instance.directory, '--as', 'operator']);
const at = (token: string) => ({ directory: instance.directory, token });

it('the commands in maintain-tokens.md return a token to service after it was restored onto a device with another serial', async () => {
  const guide = await readFile(new URL('../../../docs/guides/maintain-tokens.md', import.meta.url), 'utf8');
  const section = guide.split('\n## ').find((text) => text.startsWith('Readmit a token'))!;
  const [drain, look, accept, bind, ...others] = section.match(/^lastmile .*/gm)!;
  expect(others).toEqual([]);
  await run(drain);
  await restoreElsewhere(at('b'), (await status(admin)).tokens[1]!.serial, '91aa03c4f6b27e58');
  await expect(run(look!)).rejects.toThrow(`add --accept 91aa03c4f6b27e58${rest}`);
  await expect(run(accept!)).rejects.toThrow('that does not match what token b reports');
  expect(JSON.stringify(await entries(admin, { operation: 'login', limit: 100 }))).not.toContain(
    '91aa03c4f6b27e58',
  );
  const said = await run(accept!.replace('/7.9/fips', rest));
  expect(said).toMatch(/bound again: .*payments\/data@1/);
  expect(said).not.toContain('rotated');
  expect(await belowReplicaCount(admin)).toEqual([]);
  expect(await run(bind!)).toContain('self-test passed on: a, b');
});

it('keeps a token with changed firmware drained until the change is accepted', async () => {
  await admin.admin('DrainToken', { token: 'b', reason: 'update' });
  admin.close();
  await instance.end();
  // SoftHSM's firmware is fixed, so change the recorded value instead.
  const db = new DatabaseSync(join(instance.directory, 'state', 'state.db'));
  db.exec("UPDATE token_device SET firmware = '1.0' WHERE name = 'b'");
  db.close();
  instance = await instance.serveAgain();
  admin = await operator(instance);
  await expect(admin.admin('UndrainToken', { token: 'b', reason: 'done' })).rejects.toThrow(
    'the token had firmware 1.0',
  );
  expect(await readmit(instance, 'b', `91aa03c4f6b27e58${rest}`)).toContain('is ready');
});

it('resumes signing audit checkpoints after the token with the log key is restored onto a new device and readmitted', async () => {
  await admin.admin('DrainToken', { token: 'a', reason: 'exchange' });
  await restoreElsewhere(at('a'), (await status(admin)).tokens[0]!.serial, '00000000000000aa');
  expect(await readmit(instance, 'a', `00000000000000aa${rest}`)).toMatch(/bound again: .*lastmile\/log@1/);
  const { logSize } = await status(admin);
  await untilStatus(admin, ({ checkpointSize }) => checkpointSize >= logSize);
});

it("`tokens readmit` brings a wiped token's keys back to their full number of replicas, despite a rotation and a broker crash", async () => {
  const device = await zeroise(instance, admin, 'b');
  await admin.admin('RotateKey', { key: 'payments/jwt', overlapSeconds: 0, reason: 'old' });
  expect(await run(`lastmile tokens readmit b --accept ${device} --no-replace --reason flashed`)).toContain(
    'still drained',
  );
  admin.close();
  await instance.end('SIGKILL');
  instance = await instance.serveAgain();
  admin = await operator(instance);
  expect(await readmit(instance, 'b', device)).toContain(
    'can decrypt only on their other tokens: payments/data@1',
  );
  expect(await belowReplicaCount(admin)).toEqual([]);
  expect(await readmit(instance, 'b', device)).not.toContain('rotated');
});

it('`tokens readmit` lists the keys lost when a serving token was wiped, and prints a command to replace the audit log key', async () => {
  const device = `${await initialiseAgain(at('a'))}${rest}`;
  const said = await readmit(instance, 'a', device).catch(String);
  expect(said).toMatch(/ended with 1:.*LOST, on no token: .*payments\/data@1/s);
  await run(/`(lastmile keys create .*?)`/.exec(said)![1]!);
  expect(await belowReplicaCount(admin)).toEqual([]);
});
