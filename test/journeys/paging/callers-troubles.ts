/** Troubles that keep callers out of a broker whose own parts work, and refusals that are no trouble. */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { expect } from 'vitest';
import { brokerProcesses } from '../../../bench/linux-processes.ts';
import { createTestPki } from '../../fakes/pki.ts';
import { eventually, spiffeId } from '../harness/site.ts';
import type { Member } from '../years/member.ts';
import { configOf, type Deployment, inInstance } from './deployment.ts';
import { Caller, runJob } from './load.ts';
import { type Repair, replace, type Trouble } from './trouble.ts';

const SECONDS = 1 / 86_400;

/** Replaces the workloads' root in each member's bundle. The operators' root stays. */
async function replaceRoot(deployment: Deployment, pem: string): Promise<Repair> {
  const repairs = await deployment.atEach((member) => {
    const bundle = inInstance(configOf(member).trust_bundle);
    return replace(member, bundle, member.site.read(bundle).toString().replace(deployment.pki.rootPem, pem));
  });
  return () => repairs.map((repair) => repair());
}

function gatewayOf({ site }: Member): number {
  return brokerProcesses(site.broker.pid).find(({ role }) => role === 'gateway').pid;
}

/** Keeps a client trying, and resolves once it has been refused for longer than the broker takes to raise an alarm. */
async function refusedOften(member: Member, connect: Awaited<ReturnType<Deployment['install']>>) {
  const caller = new Caller(member, 'a refused client', () => runJob(connect()), 300);
  await eventually(() => expect(caller.failed).toBeGreaterThan(120));
  return () => caller[Symbol.asyncDispose]();
}

export const CALLERS_TROUBLES: Readonly<Record<string, Trouble>> = {
  "Workloads' root expires": {
    pages: ['tls-certificate-expired'],
    // A scrape can fall into the root's last second.
    forewarning: 'tls-certificate-about-to-expire',
    cause: async (deployment) =>
      replaceRoot(deployment, await deployment.pki.rootUntil(new Date(Date.now() + 1500))),
  },
  "Workloads' root removed": {
    pages: ['workloads-refused'],
    cause: (deployment) => replaceRoot(deployment, ''),
  },
  'Provider unreachable, and rotates its key': {
    pages: ['jwks-stale'],
    cause({ provider }) {
      provider.isUnreachable = true;
      provider.rotateKey();
      return () => {
        provider.isUnreachable = false;
      };
    },
  },
  'Gateway out of descriptors': {
    pages: ['gateways-down'],
    cause({ west }) {
      const pid = gatewayOf(west);
      // A process's own user may move its soft limit, whereas root needs CAP_SYS_RESOURCE, which containers lack.
      const status = readFileSync(`/proc/${pid}/status`, 'utf8');
      const [uid, gid] = ['Uid', 'Gid'].map((id) =>
        Number(new RegExp(`^${id}:\\s+(\\d+)`, 'm').exec(status)[1]),
      );
      const prlimit = (...options: string[]) =>
        execFileSync('prlimit', [`--pid=${pid}`, ...options], {
          encoding: 'utf8',
          uid,
          gid,
          cwd: '/',
        }).trim();
      const before = prlimit('--nofile', '--noheadings', '--output=SOFT');
      prlimit('--nofile=16:');
      return () => prlimit(`--nofile=${before}:`);
    },
  },
  'A stranger claims a workload’s name': {
    pages: ['LastmileHandshakesRefused'],
    isHarmless: true,
    async cause(deployment) {
      const { west } = deployment;
      const foreign = await createTestPki({ trustDomain: 'prod.example' });
      return await refusedOften(west, await deployment.install(west, 'reports', undefined, foreign));
    },
  },
  'A retired client keeps retrying': {
    pages: ['LastmileHandshakesRefused'],
    isHarmless: true,
    async cause(deployment) {
      const { west } = deployment;
      const connect = await deployment.install(west, 'retired', { from: -3600 * SECONDS, to: 5 * SECONDS });
      await runJob(connect());
      return await refusedOften(west, connect);
    },
  },
  'A frozen workload keeps retrying': {
    pages: [],
    async cause(deployment) {
      const { east, west } = deployment;
      const connect = await deployment.install(west, 'suspect');
      await runJob(connect());
      await east.run(`freeze workload ${spiffeId('suspect')} --reason INC-2`);
      const stop = await refusedOften(west, connect);
      return async () => {
        await stop();
        await east.run(`unfreeze workload ${spiffeId('suspect')} --reason INC-2`);
      };
    },
  },
};
