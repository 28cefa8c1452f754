/** Measures the cost of anomaly detection as the CPU time per signature across all of Lastmile's processes. */

import { startInstance } from '../../test/fakes/instance/instance.ts';
import { operator, workload } from '../../test/fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../../test/fakes/instance-config.ts';
import { brokerProcesses, cpuMs } from '../linux-processes.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { medianRatioRows, sign } from '../traces.ts';

const ROUNDS = Number(process.env['DETECTION_ROUNDS'] ?? 12);
const CALLS = 8000;
const WARM_UP_CALLS = 1000;

export async function detectionRows(
  signal: AbortSignal,
  _sized: unknown,
  program?: string,
): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const instance = await startInstance({ program });
  stack.defer(async () => void (await instance.stop()));
  const admin = stack.use(await operator(instance));
  const client = stack.use(await workload(instance, 'payments'));

  /** `ListFindings` waits for the detector, so each round pays for exactly its own entries. */
  const catchUp = async (enabled: boolean): Promise<void> => {
    const { state, behind } = await admin.audit('ListFindings', {});
    if (state !== (enabled ? 'learning' : 'off') || behind > 10)
      throw new Error(`the detector is ${state} and ${behind} entries behind`);
  };
  const usOfOne = async (enabled: boolean): Promise<number> => {
    signal.throwIfAborted();
    await editYaml(instance, (yaml) => yaml.set('anomaly_detection', { enabled }));
    await reload(admin);
    await sign(client, WARM_UP_CALLS);
    await catchUp(enabled);
    const processes = brokerProcesses(instance.pid);
    const used = (): number => processes.reduce((sum, { pid }) => sum + 1000 * cpuMs(pid), 0);
    const before = used();
    await sign(client, CALLS);
    await catchUp(enabled);
    return (used() - before) / CALLS;
  };

  await usOfOne(true);
  const rounds: { on: number; off: number }[] = [];
  // Alternate the order, so that drift affects both states equally.
  for (let round = 0; round < ROUNDS; round++)
    rounds.push(
      round % 2 === 0
        ? { on: await usOfOne(true), off: await usOfOne(false) }
        : { off: await usOfOne(false), on: await usOfOne(true) },
    );
  return [
    { measure: 'detection_off_us', value: median(rounds.map(({ off }) => off)), unit: 'µs' },
    ...medianRatioRows(
      'detection_cost',
      rounds.map(({ on, off }) => on / off),
    ),
  ];
}
