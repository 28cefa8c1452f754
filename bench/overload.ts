/**
 * Measures the results that callers get from two simulated HSMs at three times their capacity, with and without the
 * SDK's retries. The capacity is that of a closed loop in the same run. The HSMs are slow, so that CPU is no limit.
 */

import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '../broker/client/client.ts';
import { VendorModule } from '../test/fakes/vendor-module.ts';
import { MODULE } from '../test/integration/pkcs11/soft-token.ts';
import { connection, startBenchInstance } from './bench-instance.ts';
import { configureTokens, keyOn } from './network-hsm.ts';
import type { Row } from './targets.ts';

const NETWORK = { delayMicros: 40_000, sessions: 2, delayed: ['a', 'b'] } as const;
const KEY = keyOn('A256GCM', 'a', 'b');
const OVERLOAD = 3;
const DEADLINE_MS = 2000;
const CLOSED_LOOP_LANES = 12;
/** Not counted: the queue is still growing, and every request that starts is in time. */
const SETTLING_MS = 2 * DEADLINE_MS;
const MEASURED_MS = 10_000;

type Encrypt = () => Promise<unknown>;

export async function overloadRows(
  signal: AbortSignal,
  _sized: unknown,
  program?: string,
): Promise<readonly Row[]> {
  await using resources = new AsyncDisposableStack();
  // The generic profile expects the standard number for AES-KWP.
  const device = resources.adopt(new VendorModule(MODULE, { aesKwpMechanism: 0x210b }), (one) =>
    one.remove(),
  );
  const configure = (directory: string) => configureTokens(directory, device, NETWORK);
  const instance = resources.adopt(await startBenchInstance(program, configure, [KEY]), async (one) => {
    await one.stop();
  });
  const encryptor = async (retries: { maxAttempts?: number }): Promise<Encrypt> => {
    const client = resources.use(await connect({ ...connection(instance, 'payments'), ...retries }));
    return () => client.encrypt({ key: KEY.key, plaintext: 'overload' }, { deadlineMs: DEADLINE_MS });
  };
  const once = await encryptor({ maxAttempts: 1 });
  const retrying = await encryptor({});
  device.set({ delayMicros: NETWORK.delayMicros });
  const capacity = await closedLoop(once, signal);
  const share = async (encrypt: Encrypt) => (await openLoop(encrypt, OVERLOAD * capacity, signal)) / capacity;
  return [
    { measure: 'overload_capacity_ops_per_s', value: capacity, unit: '1/s' },
    { measure: 'overload_results_vs_capacity', value: await share(once), unit: 'ratio' },
    { measure: 'overload_retried_results_vs_capacity', value: await share(retrying), unit: 'ratio' },
  ];
}

/** Counts the results that arrive after `SETTLING_MS`, for `MEASURED_MS`. */
class Window {
  readonly start = performance.now();
  #results = 0;

  get isOver(): boolean {
    return performance.now() >= this.start + SETTLING_MS + MEASURED_MS;
  }

  get perSecond(): number {
    return (1000 * this.#results) / MEASURED_MS;
  }

  count(): void {
    if (performance.now() >= this.start + SETTLING_MS && !this.isOver) this.#results++;
  }
}

/** @throws if a request fails */
async function closedLoop(encrypt: Encrypt, signal: AbortSignal): Promise<number> {
  const window = new Window();
  const lane = async (): Promise<void> => {
    while (!window.isOver) {
      signal.throwIfAborted();
      await encrypt();
      window.count();
    }
  };
  await Promise.all(Array.from({ length: CLOSED_LOOP_LANES }, lane));
  return window.perSecond;
}

/** Sends requests at a fixed rate, whether or not they succeed. */
async function openLoop(encrypt: Encrypt, perSecond: number, signal: AbortSignal): Promise<number> {
  const window = new Window();
  const running: Promise<unknown>[] = [];
  while (!window.isOver) {
    running.push(
      encrypt().then(
        () => window.count(),
        () => undefined,
      ),
    );
    await pause(
      Math.max(0, window.start + (1000 * running.length) / perSecond - performance.now()),
      undefined,
      { signal },
    );
  }
  await Promise.all(running);
  return window.perSecond;
}
