/** Three members that can each lose a key, behind the HAProxy of docs/reference/load-balancing.md. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { type ClusterBroker, startCluster } from '../../fakes/cluster/cluster.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { allowPayments, readProfile } from '../../fakes/instance/instance-clients.ts';
import { HidingCryptoki } from '../../fakes/modules/hiding-cryptoki.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { HAPROXY, SERVER_ENV } from '../debian-tools.ts';
import { ROOT } from '../support.ts';

/** Brokers require a PROXY header from this address, so it differs from that of their direct clients. */
const SOURCE = '127.0.0.2';
const PATIENTLY = { timeout: 120_000, interval: 200 };

export interface Member {
  readonly broker: ClusterBroker;
  readonly module: HidingCryptoki;
  readonly address: string;
  readonly metricsPort: number;
}

export async function startMembers(opened: AsyncDisposableStack): Promise<Member[]> {
  const modules = [0, 1, 2].map(() => opened.use(new HidingCryptoki()));
  const metricsPorts = await Array.fromAsync(modules, () => freePort());
  const cluster = await startCluster({
    prepare: (directory) => allowPayments(directory, 'stock', 'stock/*'),
    configure(yaml, i) {
      yaml.setIn(['listen', 'metrics'], `127.0.0.1:${metricsPorts[i]}`);
      yaml.setIn(['listen', 'balancers'], [`${SOURCE}/32`]);
      for (const token of [0, 1]) {
        yaml.setIn(['tokens', token, 'module'], modules[i].module);
        yaml.setIn(['tokens', token, 'environment', 'HIDDEN_LABELS'], modules[i].environment.HIDDEN_LABELS);
      }
    },
  });
  return opened.use(cluster).brokers.map((broker, i) => ({
    broker,
    module: modules[i],
    address: readProfile(broker, 'payments').target,
    metricsPort: metricsPorts[i],
  }));
}

/** Resolves once the member itself gives this answer: `signed`, or an error's cause. */
export async function untilAnswer({ broker }: Member, key: string, answer: string): Promise<void> {
  await vi.waitFor(async () => {
    await using client = await broker.workload('payments', { maxAttempts: 1 });
    const given = await client.sign({ key, algorithm: 'ES256', message: 'a probe' }).then(
      () => 'signed',
      (error) => error.metadata?.cause ?? error.message,
    );
    expect(given).toBe(answer);
  }, PATIENTLY);
}

/** Creates a key, and resolves once every member signs with it. */
export async function createKey(members: readonly Member[], key: string): Promise<void> {
  const created = await members[0].broker.type(`keys create ${key} --purpose sign --algorithm ES256`);
  expect(created).toMatchObject({ code: 0 });
  for (const member of members) await untilAnswer(member, key, 'signed');
}

/** Starts HAProxy with the guide's configuration, and returns its address. */
export async function startHaproxy(
  opened: AsyncDisposableStack,
  members: readonly Member[],
): Promise<string> {
  const address = `127.0.0.1:${await freePort()}`;
  const fill = { '10.0.3.1:7443': address, 'default-server': `default-server source ${SOURCE}` };
  for (const [i, member] of members.entries()) {
    fill[`10.0.1.1${i + 1}:7443 port 9464`] = `${member.address} port ${member.metricsPort}`;
    const readiness = `http://127.0.0.1:${member.metricsPort}/readyz`;
    await vi.waitFor(async () => expect((await fetch(readiness)).status).toBe(200), PATIENTLY);
  }
  const config = new Guide('docs/reference/load-balancing.md', { cwd: ROOT }).take('Configure HAProxy', fill);
  expect(config, 'an address of the guide was not replaced').not.toMatch(/\b10\.0\./);
  const file = join(members[0].broker.directory, 'haproxy.cfg');
  writeFileSync(file, `${config}\n`);
  const haproxy = spawn(HAPROXY, ['-db', '-n', '100', '-f', file], { env: SERVER_ENV, stdio: 'inherit' });
  const exited = once(haproxy, 'exit');
  opened.defer(async () => {
    haproxy.kill();
    await exited;
  });
  await vi.waitFor(async () => {
    await using client = await members[0].broker.workload('payments', { target: address });
    await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'a probe' });
  }, PATIENTLY);
  return address;
}
