/** Measures the longest event loop stall while the broker reloads a policy of 10,000 rules under load. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { startInstance } from '../test/fakes/instance/instance.ts';
import { workload } from '../test/fakes/instance/instance-clients.ts';
import { putFile } from '../test/fakes/instance-config.ts';
import { promised, runClosedLoop } from './closed-loop.ts';
import { policyOf } from './decisions.ts';
import { Probe } from './probe/probe.ts';
import { countOf, median } from './statistics.ts';
import type { Row } from './targets.ts';

const RELOADS = 5;

export async function policyReloadRows(
  signal: AbortSignal,
  _sized: unknown,
  program: string | undefined,
): Promise<readonly Row[]> {
  using probe = new Probe(program);
  await using stack = new AsyncDisposableStack();
  const instance = await startInstance({ program: probe.program });
  stack.defer(async () => void (await instance.stop()));
  const client = stack.use(await workload(instance, 'payments', { maxAttempts: 1 }));
  const sign = promised(() =>
    client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') }),
  );
  const own = await readFile(join(instance.directory, 'policy.yaml'), 'utf8');
  await runClosedLoop({ inFlight: 16, seconds: 2 }, sign);
  const stops: number[] = [];
  let failed = 0;
  for (let reload = 1; reload <= RELOADS; reload++) {
    signal.throwIfAborted();
    const [, rules] = new TextDecoder().decode(policyOf(10_000 + reload, 'full')).split('rules:\n');
    const [seen] = await probe.during([instance.pid], async () => {
      const answers = () => instance.output().match(/"policy activated"|policy refused/g)?.length ?? 0;
      const before = answers();
      await putFile(instance, 'policy.yaml', `${own}${rules}`);
      while (answers() === before)
        failed += countOf((await runClosedLoop({ inFlight: 16, seconds: 0.5 }, sign)).failures);
    });
    if (instance.output().includes('policy refused')) throw new Error(instance.output());
    stops.push(seen!.longestStopMs);
  }
  return [
    { measure: 'load_10k_rules_longest_stop_ms', value: median(stops), unit: 'ms' },
    { measure: 'load_10k_rules_failed', value: failed, unit: '1' },
  ];
}
