/** Gateways and a broker that run out of file descriptors or connection slots. */

import { execFileSync } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { descriptorLimitOf } from '../../../broker/common/descriptors.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { operator, status, untilStatus, workload } from '../../fakes/instance/instance-clients.ts';
import { expectAlarm } from '../../fakes/monitoring/alarms.ts';
import { edit, KEY, processOf, until } from './harness.ts';

const SIGN = { key: KEY, algorithm: 'ES256', message: Buffer.from('a message') } as const;

let instance: RunningInstance;
let admin: ControlClient;
const clients: LastmileClient[] = [];
const config = () => join(instance.directory, 'lastmile.yaml');

beforeAll(async () => {
  instance = await startInstance({
    cold: true,
    prepare: async (directory) => {
      // Only a process of the same user can be limited without CAP_SYS_RESOURCE, which containers lack.
      edit(join(directory, 'lastmile.yaml'), 'mode: auto', 'mode: shared');
      appendFileSync(join(directory, 'lastmile.yaml'), 'limits:\n  max_connections: 4096\n');
    },
  });
  admin = await operator(instance);
});

afterEach(() => {
  for (const client of clients.splice(0)) client.close();
});

afterAll(async () => {
  admin?.close();
  await instance?.stop();
});

/** Lowers the soft limit, and returns a function that restores it. */
function limitFiles(pid: number, limit: number): () => void {
  const before = descriptorLimitOf(pid);
  const set = (soft: number | undefined) =>
    void execFileSync('prlimit', [`--pid=${pid}`, `--nofile=${soft}:`]);
  set(limit);
  onTestFinished(() => set(before));
  return () => set(before);
}

/** Opens one more connection, keeps it, and signs on it. */
async function isNewcomerServed(): Promise<boolean> {
  const client = await workload(instance, 'payments', { maxAttempts: 1, deadlineMs: 5_000 });
  clients.push(client);
  return client.sign(SIGN).then(
    () => true,
    () => false,
  );
}

async function fillUp(): Promise<void> {
  while (await isNewcomerServed()) expect(clients.length).toBeLessThan(100);
  clients.pop()?.close();
}

const full = ({ alarms }) => alarms.filter(({ id }) => id === 'gateways-down');
const fullProcesses = async () => full(await status(admin)).flatMap(({ about }) => about);
const untilNoneIsFull = () => until('the alarm ends', async () => (await fullProcesses()).length === 0);

async function raised() {
  await until('the alarm is raised', async () => (await fullProcesses()).length > 0);
  return expectAlarm('gateways-down', (await status(admin)).alarms);
}

/** Fills the control gateway for a while. Its alarm shows that enough time has passed for any other. */
async function expectOnlyLaterAlarm(): Promise<void> {
  const restore = limitFiles((await processOf(admin, 'control-gateway')).pid, 36);
  await raised();
  expect(await fullProcesses()).toEqual(['control-gateway']);
  restore();
  await untilNoneIsFull();
}

async function setMaxConnections(count: number): Promise<void> {
  edit(config(), /max_connections: \d+/, `max_connections: ${count}`);
  await runLastmile(['config', 'reload', '--instance', instance.directory, '--as', 'operator']);
}

it('reports a gateway whose workloads have used up its descriptors, until the limit is raised', async () => {
  const { pid } = await processOf(admin, 'gateway-1');
  const restore = limitFiles(pid, 48);
  await fillUp();
  expect(await raised()).toMatchObject({
    severity: 'critical',
    about: ['gateway-1'],
    summary:
      'gateway-1 drops new connections: it has run out of file descriptors (its limit is 48 open files)',
    remedy: [{ note: expect.stringContaining(`process ${pid}`) }],
  });
  await instance.says(/gateway-1 drops new connections/);
  await clients[0]?.sign(SIGN);
  expect((await status(admin)).state).toBe('serving');
  restore();
  await untilNoneIsFull();
  await instance.says(/gateway-1 has room for new connections again/);
  expect(await isNewcomerServed()).toBe(true);
});

it('serves workloads and raises nothing while strangers offer more connections than it has descriptors', async () => {
  const gateway = await processOf(admin, 'gateway-1');
  limitFiles(gateway.pid, 64);
  let isFlooding = true;
  const strangers = new Set<Socket>();
  const intrude = (): void => {
    if (!isFlooding) return;
    const socket = connect({ host: '127.0.0.1', port: instance.workloadsPort, localAddress: '127.0.0.9' });
    strangers.add(socket.on('error', () => socket.destroy()).resume());
    socket.once('close', () => strangers.delete(socket) && setTimeout(intrude, 200));
  };
  onTestFinished(() => {
    isFlooding = false;
    for (const socket of strangers) socket.destroy();
  });
  for (let i = 0; i < 100; i++) intrude();
  // An eviction shows that the gateway knows its new limit.
  await untilStatus(admin, ({ refusedHandshakes }) => refusedHandshakes['too-many-connections'] > 0);
  await expectOnlyLaterAlarm();
  expect(await isNewcomerServed()).toBe(true);
});

it('reports a gateway that refuses workloads at `limits.max_connections`, until that is raised', async () => {
  await setMaxConnections(6);
  await fillUp();
  expect(await raised()).toMatchObject({
    summary: 'gateway-1 refuses new connections: limits.max_connections (6) is reached',
    remedy: [{ setting: 'limits.max_connections' }, { command: 'lastmile config reload' }, {}],
  });
  await setMaxConnections(4096);
  expect(await fullProcesses()).toEqual([]);
  expect(await isNewcomerServed()).toBe(true);
});

it('raises nothing for a workload that has used up only its own share of the connections', async () => {
  await setMaxConnections(16);
  await fillUp();
  await expectOnlyLaterAlarm();
  expect(clients).toHaveLength(15);
  await setMaxConnections(4096);
});

it('answers `status` while the broker process has no descriptor, and serves afterwards', async () => {
  const restore = limitFiles(instance.pid, 3);
  expect(await raised()).toMatchObject({ about: ['broker'] });
  await instance.says(/the broker process has run out of file descriptors/);
  restore();
  expect(await isNewcomerServed()).toBe(true);
});
