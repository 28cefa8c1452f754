/**
 * An instance that is upgraded while a retrying client signs, with checks for the invariants that must survive any
 * fault.
 */

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { Builds } from '../../fakes/instance/builds.ts';
import { type InstanceSettings, startInstance } from '../../fakes/instance/instance.ts';
import { operator, status, workload } from '../../fakes/instance/instance-clients.ts';
import {
  findings,
  isRunning,
  Load,
  publicKeyOf,
  readIfThere,
  verifyAudit,
  wholeLog,
} from '../../fault/broker/harness.ts';

export type UnderLoad = Awaited<ReturnType<typeof startUnderLoad>>;

export async function startUnderLoad(settings: InstanceSettings = {}) {
  const builds = new Builds();
  const first = await startInstance({ fixedPorts: true, ...settings, program: builds.installed });
  const client = await workload(first, 'payments', { deadlineMs: 120_000 });
  const admin = await operator(first);
  const publicKey = await publicKeyOf(client);
  const loads: Load[] = [];
  const own = {
    builds,
    instance: first,
    client,
    admin,
    serving: () => admin.admin('GetUpgrade', {}),
    /** The broker processes that the supervisor has started. */
    brokers: (): number[] =>
      readFileSync(`/proc/${own.instance.pid}/task/${own.instance.pid}/children`, 'utf8')
        .split(' ')
        .map(Number)
        .filter(
          (pid) =>
            pid > 0 && isRunning(pid) && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('\0serve\0'),
        ),
    /** The broker processes that hold the kernel's write lock on state.db. */
    writers: (): number[] => {
      const { ino } = statSync(join(first.directory, 'state/state.db'));
      const held = new RegExp(`^lock:.* WRITE \\d+ \\S+:${ino} `, 'm');
      // Avoids /proc/locks, which repeats or skips lines if any process takes a lock between two reads.
      return [own.instance.pid, ...own.brokers()].filter((pid) =>
        readdirSync(`/proc/${pid}/fdinfo`).some((fd) =>
          held.test(readIfThere(`/proc/${pid}/fdinfo/${fd}`) ?? ''),
        ),
      );
    },
    /** No request fails during `trouble`, and afterwards one broker serves with both tokens. */
    async survives<T>(trouble: () => Promise<T>): Promise<T> {
      const load = new Load(client, `load ${loads.length}`, 2);
      loads.push(load);
      try {
        const result = await trouble();
        await load.more(10);
        expect(load.errors).toEqual([]);
        const { pid } = await own.serving();
        expect(own.writers()).toEqual([pid]);
        expect(own.brokers().filter((other) => other !== pid)).toEqual([]);
        expect((await status(admin)).tokens.map(({ state }) => state)).toEqual(['ready', 'ready']);
        return result;
      } finally {
        await load.stop();
      }
    },
    async expectSoundLog(): Promise<void> {
      expect(
        findings(
          loads.flatMap(({ held }) => held),
          publicKey,
          await wholeLog(admin),
        ),
      ).toEqual([]);
      expect(JSON.parse(await verifyAudit(first))).toMatchObject({ isSound: true });
    },
    async stop(): Promise<void> {
      client.close();
      admin.close();
      await own.instance.stop();
      builds[Symbol.dispose]();
    },
  };
  return own;
}
