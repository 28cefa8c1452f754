/** Socket activation and readiness, with systemd's own tools but without systemd as process 1. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { upgrade } from '../../fakes/instance/builds.ts';
import { MAIN, type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { probe } from '../../fakes/monitoring/scraper.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { notifySocket } from '../../fakes/system/notify-socket.ts';
import { KEY } from '../../fault/broker/harness.ts';

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance({ fixedPorts: true });
  await instance.end();
});
afterAll(() => instance?.stop());

/** Resolves when the activator listens. It execs the broker on the first connection. */
async function activator(...options: string[]) {
  const child = spawn('systemd-socket-activate', [
    ...options,
    process.execPath,
    MAIN,
    'serve',
    '--instance',
    instance.directory,
  ]);
  onTestFinished(() => void child.kill('SIGKILL'));
  await once(child.stderr, 'readable');
  return { child, said: text(child.stderr), ended: once(child, 'close') };
}

it('a socket-activated broker serves its first connection, reports readiness to systemd, and keeps its sockets across an upgrade', async () => {
  const path = join(instance.directory, 'notify');
  using systemd = await notifySocket(path);
  const metricsPort = await freePort();
  await editYaml(instance, (yaml) => yaml.setIn(['listen', 'metrics'], `127.0.0.1:${metricsPort}`));
  const { child, ended } = await activator(
    `--listen=127.0.0.1:${instance.workloadsPort}`,
    `--listen=127.0.0.1:${instance.controlPort}`,
    `--listen=127.0.0.1:${metricsPort}`,
    `--setenv=NOTIFY_SOCKET=${path}`,
    '--setenv=WATCHDOG_USEC=0',
  );
  await using client = await workload(instance, 'payments', { maxAttempts: 1, deadlineMs: 90_000 });
  const sign = () => client.sign({ key: KEY, algorithm: 'ES256', message: Buffer.from('x') });
  await sign();
  expect(await systemd.next()).toBe(`READY=1 STATUS=serving with ${MAIN}`);
  expect(await systemd.next()).toBe('WATCHDOG_USEC=0');
  expect(await upgrade(instance)).toMatchObject({ code: 0 });
  await systemd.until(/^READY=1/);
  await sign();
  expect(await probe({ metricsPort }, '/readyz')).toEqual([200, 'ok\n']);
  child.kill('SIGTERM');
  await systemd.until(/^STOPPING=1$/);
  expect(await ended).toEqual([0, null]);
});

it('refuses an inherited socket that does not match lastmile.yaml', async () => {
  const { said, ended } = await activator(`--listen=127.0.0.2:${instance.controlPort}`, '--fdname=control');
  const reset = once(connect(instance.controlPort, '127.0.0.2').resume(), 'error');
  expect(await said).toContain('which does not match `listen.control` in lastmile.yaml');
  expect([await ended, await reset]).toMatchObject([[1, null], [{ code: 'ECONNRESET' }]]);
});
