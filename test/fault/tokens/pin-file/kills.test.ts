// @module-tag slow
// @module-tag starts-first

/** Kills the command, the broker or the worker at each step of `tokens change-pin --new-pin-file`. */

import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { descendants } from '../../broker/harness.ts';
import { PinHost } from './host.ts';

const host = new PinHost();
beforeAll(() => host.start());
afterEach(() => host.module.heal());
afterAll(() => host.stop());

/** The command's writes, as stop-at.ts takes them, and patterns for the broker's operational log. */
const STEPS: readonly (string | RegExp)[] = [
  'before rename token-a.pin.changing 1',
  'after rename token-a.pin.changing 1',
  'after rename lastmile.yaml 1',
  /PIN change: changing/,
  'C_SetPIN',
  /PIN change: changed/,
  /worker swap: swapped/,
  'before rename token-a.pin 1',
  'after rename token-a.pin 1',
  /PIN change: done[\s\S]*PIN change: changed/,
  'before rename lastmile.yaml 2',
  'after rename lastmile.yaml 2',
  'before rm token-a.pin.changing 1',
  'after rm token-a.pin.changing 1',
];

async function reach(step: string | RegExp) {
  if (step instanceof RegExp) {
    const said = host.instance.says(new RegExp(`^[^]{${host.instance.output().length},}${step.source}`));
    const command = host.spawn();
    await said;
    return command;
  }
  if (step === 'C_SetPIN') {
    host.module.stall(step, 2000);
    const called = host.module.called(step, 1);
    const command = host.spawn();
    await called;
    return command;
  }
  const command = host.spawn(step);
  await command.stopped();
  return command;
}

type Command = Awaited<ReturnType<typeof reach>>;

const KILLS: Record<string, (command: Command) => Promise<unknown>> = {
  async command({ child, ended }) {
    child.kill('SIGKILL');
    await ended;
  },
  async broker({ child, ended }) {
    await host.instance.end('SIGKILL');
    child.kill('SIGCONT');
    await ended;
    host.instance = await host.instance.serveAgain();
  },
  async worker({ child, ended }) {
    const workers = descendants(host.instance.pid).filter((pid) => host.hasLoadedModule(pid));
    expect(workers).not.toEqual([]);
    for (const pid of workers) process.kill(pid, 'SIGKILL');
    child.kill('SIGCONT');
    await ended;
  },
};

describe.each(Object.keys(KILLS))('when the %s is killed', (victim) => {
  it.each(STEPS)(
    'at %s, no PIN is lost, and the same command finishes the change',
    async (step) => {
      const before = host.surroundings();
      const { wrongPins } = host.module;
      host.offer();
      await KILLS[victim]!(await reach(step));
      expect(host.configuredPins()).toContain(host.accepted()[0]);
      expect(await host.change()).toMatchObject({ code: 0 });
      await host.expectChanged(before);
      // Only a login can tell whether a killed C_SetPIN took effect.
      const allowed = victim === 'worker' && step === 'C_SetPIN' ? 1 : 0;
      expect(host.module.wrongPins - wrongPins).toBeLessThanOrEqual(allowed);
    },
    180_000,
  );
});
