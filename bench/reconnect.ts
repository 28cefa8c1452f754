/** Measures the gateway's CPU time per client when many stock gRPC clients dial at once, as after a restart. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startInstance } from '../test/fakes/instance/instance.ts';
import { editYaml } from '../test/fakes/instance-config.ts';
import { brokerProcesses, cpuMs } from './linux-processes.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

const FEW = 200;
const MANY = 2_000;
const ROUNDS = 3;
/** Time for the gateway to close one burst's connections. */
const SETTLE_MS = 2_000;
/** All clients share one address and one SPIFFE ID. */
const LIMITS = { max_connections_per_address: 4096, max_requests_per_workload: 4096 };
/** The clients are in Go, because a Node process that runs 2,000 of them is slower than the gateway. */
const CLIENTS = fileURLToPath(new URL('./reconnect-clients.go', import.meta.url));
/** Its go.mod pins the gRPC library. */
const GO_MODULE = fileURLToPath(new URL('../deploy/clients/go', import.meta.url));

const run = promisify(execFile);

interface Burst {
  readonly cpuMsPerServed: number;
  readonly servedShare: number;
}

export async function reconnectRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const started = await startInstance({
    async prepare(directory) {
      await editYaml({ directory }, (yaml) => yaml.set('limits', LIMITS));
    },
  });
  const instance = stack.adopt(started, async (running) => void (await running.stop()));
  const gateways = brokerProcesses(instance.pid).filter(({ role }) => role === 'gateway');
  const gatewayMs = (): number => gateways.reduce((sum, { pid }) => sum + cpuMs(pid), 0);
  const program = join(instance.directory, 'reconnect-clients');
  await run('go', ['build', '-trimpath', '-buildvcs=false', '-o', program, CLIENTS], {
    cwd: GO_MODULE,
    signal,
  });
  const args = [`127.0.0.1:${instance.workloadsPort}`, 'pki/payments.crt', 'pki/payments.key'];

  async function burst(count: number): Promise<Burst> {
    const before = gatewayMs();
    const { stdout } = await run(program, [...args, String(count)], { cwd: instance.directory, signal });
    await pause(SETTLE_MS);
    const served = Number(stdout);
    const usedMs = gatewayMs() - before;
    return { cpuMsPerServed: usedMs / served, servedShare: served / count };
  }

  // Warm up with the large burst, so that compilation does not inflate the small one and flatter the ratio.
  await burst(MANY);
  const rounds: { readonly few: Burst; readonly many: Burst }[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    rounds.push({ few: await burst(FEW), many: await burst(MANY) });
  }
  const ratios = rounds.map(({ few, many }) => many.cpuMsPerServed / few.cpuMsPerServed);
  return [
    { measure: 'reconnect_cpu_2000_vs_200', value: median(ratios), unit: 'ratio' },
    {
      measure: 'reconnect_cpu_ms_2000',
      value: median(rounds.map(({ many }) => many.cpuMsPerServed)),
      unit: 'ms',
    },
    {
      measure: 'reconnect_served_2000',
      value: Math.min(...rounds.map(({ many }) => many.servedShare)),
      unit: 'ratio',
    },
  ];
}
