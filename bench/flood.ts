import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type RunningInstance, startInstance } from '../test/fakes/instance/instance.ts';
import { issueSvid, readProfile, workload } from '../test/fakes/instance/instance-clients.ts';
import { BenchChild } from './child.ts';
import { promised, runClosedLoop } from './closed-loop.ts';
import type { FloodAnswer, FloodRequest } from './flooder.ts';
import type { Row } from './targets.ts';

/**
 * Measures a sequential workload's throughput while an unauthorised workload floods the same gateway with 70
 * connections of 250 denied calls each. All processes, including the flooder, run on one machine.
 */

const CONNECTIONS = 70;
const IN_FLIGHT = 250;
const SECONDS = 4;
/**
 * Polling interval while the flood ramps up. Measurement starts after as many responses as there are calls in flight.
 */
const POLL_MS = 200;

export async function floodRows(signal: AbortSignal): Promise<readonly Row[]> {
  const instance = await startInstance();
  let flooder: BenchChild<Partial<FloodRequest>> | undefined;
  try {
    await using quiet = await workload(instance, 'payments', { maxAttempts: 1, deadlineMs: 20_000 });
    const rate = async (): Promise<number> => {
      signal.throwIfAborted();
      const message = Buffer.from('quiet');
      const { operations, seconds } = await runClosedLoop(
        { inFlight: 1, seconds: SECONDS },
        promised(() => quiet.sign({ key: 'payments/jwt', algorithm: 'ES256', message })),
      );
      return operations / seconds;
    };
    await rate();
    const alone = await rate();
    flooder = new BenchChild<Partial<FloodRequest>>(new URL('./flooder.ts', import.meta.url));
    await flooder.request(await floodOf(instance));
    let before: FloodAnswer = {};
    while (total(before) < CONNECTIONS * IN_FLIGHT) {
      signal.throwIfAborted();
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      before = await flooder.request<FloodAnswer>({});
    }
    const beside = await rate();
    const after = await flooder.request<FloodAnswer>({});
    const refused = total(after) - total(before);
    return [
      { measure: 'flood_quiet_vs_alone', value: beside / alone, unit: 'ratio' },
      { measure: 'flood_quiet_alone_rps', value: alone, unit: '1/s' },
      { measure: 'flood_refused_rps', value: refused / SECONDS, unit: '1/s' },
    ];
  } finally {
    await flooder?.stop();
    await instance.stop();
  }
}

function total(answers: FloodAnswer): number {
  return Object.values(answers).reduce((sum, count) => sum + count, 0);
}

async function floodOf(instance: RunningInstance): Promise<FloodRequest> {
  const { certificatePem, keyPem } = await issueSvid(instance, 'stranger', {
    spiffeId: 'spiffe://example.org/ns/stranger/sa/none',
  });
  const profile = readProfile(instance, 'payments');
  return {
    target: profile.target,
    dnsName: profile.brokerDnsName,
    trustBundle: readFileSync(join(instance.directory, profile.trustBundle), 'utf8'),
    certificate: certificatePem,
    key: keyPem,
    connections: CONNECTIONS,
    inFlight: IN_FLIGHT,
  };
}
