/** The program that reads the operational log hangs, as a container runtime does when its log driver blocks. */

import { dirname } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Builds, upgrade } from '../../fakes/instance/builds.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { scrapeValue } from '../../fakes/monitoring/scraper.ts';
import { stalledPipe } from '../../fakes/system/stalled-pipe.ts';

const DROPPED = 'lastmile_operational_log_dropped_lines_total';
/** Makes a build log more than the queue holds on SIGUSR2. */
const FLOOD = `process.on('SIGUSR2', () => { for (let i = 0; i < 2000; i++) console.error('x'.repeat(1000)); });`;

it('a broker starts, signs, counts dropped lines, upgrades and stops while nobody reads its log', async () => {
  using pipe = stalledPipe();
  using builds = new Builds();
  builds.install('0.1.0', FLOOD);
  const { directory, end } = await startInstance({
    prepare: (directory) =>
      editYaml({ directory }, (yaml) => yaml.setIn(['listen', 'metrics'], '127.0.0.1:0')),
  });
  await end();
  const instance = await serveInstance({
    parent: dirname(directory),
    directory,
    program: builds.installed,
    wrapper: ['sh', '-c', `exec "$@" 2>${pipe.path}`, 'sh'],
  });
  onTestFinished(async () => void (await instance.stop()));
  await using client = await workload(instance, 'payments');
  const sign = () => client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a') });

  process.kill(instance.pid, 'SIGUSR2');
  await expect.poll(() => scrapeValue(instance, DROPPED), { timeout: 60_000 }).toBeGreaterThan(900);
  expect(await sign()).toMatchObject({ version: 1 });

  // The new broker inherits the pipe, which makes it blocking for both processes.
  builds.install('0.2.0');
  expect(await upgrade(instance)).toMatchObject({ code: 0 });
  expect(await sign()).toMatchObject({ version: 1 });
  expect(await instance.end()).toBe(0);
});
