/** Counts failed requests during 100 reloads of lastmile.yaml. The client does not retry, so no failure is hidden. */

import { startInstance } from '../test/fakes/instance/instance.ts';
import { operator, workload } from '../test/fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../test/fakes/instance-config.ts';
import { promised, runClosedLoop } from './closed-loop.ts';
import { countOf, median } from './statistics.ts';
import type { Row } from './targets.ts';

const RELOADS = 100;

export async function configReloadRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const instance = stack.adopt(await startInstance(), async (running) => void (await running.stop()));
  const client = stack.use(await workload(instance, 'payments', { maxAttempts: 1 }));
  const admin = stack.use(await operator(instance));
  const sign = promised(() =>
    client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') }),
  );
  let failed = 0;
  let isOver = false;
  const load = (async () => {
    while (!isOver) {
      const { failures } = await runClosedLoop({ inFlight: 16, seconds: 1 }, sign);
      failed += countOf(failures);
    }
  })();
  const times: number[] = [];
  let removed: unknown;
  try {
    for (let i = 1; i <= RELOADS; i++) {
      signal.throwIfAborted();
      await editYaml(instance, (yaml) => {
        yaml.set('limits', { max_connections: 1000 + i });
        if (i % 20 === 5) yaml.setIn(['tokens', 0, 'sessions'], i % 40 === 5 ? 3 : 4);
        if (i % 20 === 10) {
          removed = yaml.getIn(['tokens', 1]);
          yaml.deleteIn(['tokens', 1]);
        }
        if (i % 20 === 15) yaml.addIn(['tokens'], removed);
      });
      const begun = performance.now();
      const { changes } = await reload(admin);
      times.push(performance.now() - begun);
      if (!changes.some(({ change }) => change.endsWith(`-> ${1000 + i}`))) failed++;
    }
  } finally {
    isOver = true;
    await load;
  }
  return [
    { measure: 'config_reload_failed', value: failed, unit: '' },
    { measure: 'config_reload_ms_p50', value: median(times), unit: 'ms' },
  ];
}
