import { upgrade } from '../test/fakes/instance/builds.ts';
import { startInstance } from '../test/fakes/instance/instance.ts';
import { workload } from '../test/fakes/instance/instance-clients.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

/** Measures the longest gap between signatures during an in-place upgrade, as the median of several upgrades. */

const IN_FLIGHT = 16;
const UPGRADES = 5;

export async function upgradeRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using opened = new AsyncDisposableStack();
  const instance = opened.adopt(await startInstance(), async (open) => void (await open.stop()));
  const client = opened.adopt(await workload(instance, 'payments'), (open) => open.close());
  const sign = () =>
    client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') });
  await sign();
  const gaps: number[] = [];
  while (gaps.length < UPGRADES) {
    signal.throwIfAborted();
    let isOver = false;
    let lastAt: number | undefined;
    let gap = 0;
    const keepSigning = async (): Promise<void> => {
      while (!isOver) {
        await sign();
        const now = performance.now();
        gap = Math.max(gap, now - (lastAt ?? now));
        lastAt = now;
      }
    };
    const replaced = upgrade(instance).finally(() => {
      isOver = true;
    });
    const [{ code, err }] = await Promise.all([replaced, ...Array.from({ length: IN_FLIGHT }, keepSigning)]);
    if (code !== 0) throw new Error(err);
    gaps.push(gap);
  }
  return [{ measure: 'upgrade_gap_ms', value: median(gaps), unit: 'ms' }];
}
