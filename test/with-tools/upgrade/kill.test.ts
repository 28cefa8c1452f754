// @module-tag slow
// @module-tag starts-first

/** Sends SIGKILL to the old broker, the new broker or the supervisor process at each upgrade step. */

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { STEPS } from '../../../broker/server/upgrade/messages.ts';
import { type Step, upgrade } from '../../fakes/instance/builds.ts';
import { entries } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { probe } from '../../fakes/monitoring/scraper.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { descendants, isRunning, until } from '../../fault/broker/harness.ts';
import { startUnderLoad, type UnderLoad } from './under-load.ts';

const ALL = Object.keys(STEPS) as Step[];
let at: UnderLoad;
let metricsPort: number;
beforeAll(async () => {
  metricsPort = await freePort();
  at = await startUnderLoad({
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.setIn(['listen', 'metrics'], `127.0.0.1:${metricsPort}`));
    },
  });
});
afterAll(() => at?.stop());

describe('SIGKILL during an upgrade', () => {
  it.each(['ready', 'locked'] as const)(
    'killing the supervisor process at the upgrade step %s ends all of its children, and the broker can be started again',
    (step) =>
      at.survives(async () => {
        const halted = at.builds.haltAt(at.instance, step);
        await at.admin.admin('UpgradeBroker', { reason: 'a test' });
        await halted;
        const processes = descendants(at.instance.pid);
        const ended = at.instance.end('SIGKILL');
        at.builds.goOn();
        await ended;
        await until('all its processes are gone', () => !processes.some(isRunning));
        at.instance = await at.instance.serveAgain();
      }),
  );

  it.each(ALL)('killing the new broker at %s leaves the old one serving', async (step) => {
    const { code, err } = await at.survives(() =>
      at.builds.upgradeHalting(at.instance, step, () => process.kill(at.brokers()[0]!, 'SIGKILL')),
    );
    expect([code === 0, err]).toEqual([
      false,
      expect.stringMatching(/did not take over: it ended with SIGKILL.* is serving as before/),
    ]);
    expect(await at.serving()).toMatchObject({ pid: at.instance.pid, state: 'failed' });
    expect(await probe({ metricsPort }, '/readyz')).toEqual([200, 'ok\n']);
  });

  it.each(ALL)('the new broker takes over if the old one is killed at the upgrade step %s', async (step) => {
    if (at.brokers().length === 0) expect(await upgrade(at.instance)).toMatchObject({ code: 0 });
    const { pid } = await at.serving();
    const program = at.builds.install(step);
    const ended = await at.survives(() =>
      at.builds.upgradeHalting(at.instance, step, () => process.kill(pid, 'SIGKILL')),
    );
    expect(ended).toMatchObject({ code: 0 });
    expect(await at.serving()).toMatchObject({ program, state: 'done' });
    expect(await probe({ metricsPort }, '/readyz')).toEqual([200, 'ok\n']);
  });

  it('the audit log stays valid, records every signature, and shows no rejected HSM login', async () => {
    await at.expectSoundLog();
    expect(await entries(at.admin, { operation: 'login-rejected' })).toEqual([]);
  });
});
