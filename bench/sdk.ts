/** Measures the SDK's queue under a burst, and `seal` with its cache against `encrypt` on a network HSM. */

import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect, type LastmileClient } from '../broker/client/client.ts';
import type { RunningInstance } from '../test/fakes/instance/instance.ts';
import { VendorModule } from '../test/fakes/vendor-module.ts';
import { MODULE } from '../test/integration/pkcs11/soft-token.ts';
import { connection, FULL_PATH_KEYS, rule, startBenchInstance } from './bench-instance.ts';
import { promised, runClosedLoop } from './closed-loop.ts';
import {
  configureTokens,
  FAR,
  inRounds,
  keyOn,
  type NetworkSettings,
  rateRows,
  ratioRow,
} from './network-hsm.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

const BURST = 15_000;
const PACED = 64;
/** The SDK's default. The paced calls get the same time in total. */
const DEADLINE_MS = 5000;
const WARM_UP_SECONDS = 2;
const CACHE = { maxAgeMs: 60_000, maxUses: 10_000 };
const FIELD = 'a field of 32 bytes, like a name';

async function stop(instance: RunningInstance): Promise<void> {
  await instance.stop();
}

export async function sdkRows(settings: NetworkSettings): Promise<readonly Row[]> {
  return [...(await burstRows(settings)), ...(await sealRows(settings))];
}

async function burstRows({ signal, program, rounds }: NetworkSettings): Promise<readonly Row[]> {
  await using resources = new AsyncDisposableStack();
  const [es256] = FULL_PATH_KEYS;
  const instance = resources.adopt(await startBenchInstance(program, undefined, [es256]), stop);
  const client = resources.use(
    await connect({ ...connection(instance, 'payments'), deadlineMs: DEADLINE_MS }),
  );
  const sign = () => client.sign({ key: es256.key, message: FIELD });
  const paced = async (seconds: number) =>
    (await runClosedLoop({ inFlight: PACED, seconds }, promised(sign))).operations;
  await paced(WARM_UP_SECONDS);
  const taken: { readonly atOnce: number; readonly inTurn: number }[] = [];
  for (let round = 0; round < rounds; round += 1) {
    signal.throwIfAborted();
    const inTurn = Math.min(BURST, await paced(DEADLINE_MS / 1000));
    const outcomes = await Promise.allSettled(Array.from({ length: BURST }, sign));
    taken.push({ inTurn, atOnce: outcomes.filter(({ status }) => status === 'fulfilled').length });
  }
  return [
    { measure: 'sdk_burst_succeeded', value: median(taken.map(({ atOnce }) => atOnce)), unit: '1' },
    { measure: 'sdk_paced_succeeded', value: median(taken.map(({ inTurn }) => inTurn)), unit: '1' },
    {
      measure: 'sdk_burst_vs_paced',
      value: median(taken.map(({ atOnce, inTurn }) => atOnce / inTurn)),
      unit: 'ratio',
    },
  ];
}

async function sealRows(settings: NetworkSettings): Promise<readonly Row[]> {
  await using resources = new AsyncDisposableStack();
  // The generic profile expects the standard number for AES-KWP.
  const device = resources.adopt(new VendorModule(MODULE, { aesKwpMechanism: 0x210b }), (it) => it.remove());
  const aes = keyOn('A256GCM', 'a');
  const prepare = async (directory: string): Promise<void> => {
    const sealing = rule(
      'bench-seal',
      'spiffe://example.org/ns/payments/sa/api',
      [aes.key],
      'generate-data-key',
    );
    await appendFile(join(directory, 'policy.yaml'), sealing);
    await configureTokens(directory, device, FAR);
  };
  const instance = resources.adopt(await startBenchInstance(settings.program, prepare, [aes]), stop);
  const client: LastmileClient = resources.use(
    await connect({ ...connection(instance, 'payments'), dataKeyCache: CACHE }),
  );
  const load = (method: 'seal' | 'encrypt') => (seconds: number) =>
    runClosedLoop(
      { inFlight: PACED, seconds },
      promised((lane) => client[method]({ key: aes.key, plaintext: FIELD, associatedData: `row ${lane}` })),
    );
  const scenarios = { sdk_encrypt: load('encrypt'), sdk_seal_cached: load('seal') };
  for (const run of Object.values(scenarios)) await run(WARM_UP_SECONDS);
  device.set({ delayMicros: FAR.delayMicros });
  // The broker routes by the latency that it has seen, so let it see the new one.
  await scenarios.sdk_encrypt(WARM_UP_SECONDS / 4);
  const samples = await inRounds(settings, scenarios);
  return [
    ...rateRows(samples),
    ratioRow('sdk_seal_vs_encrypt', samples.sdk_seal_cached, samples.sdk_encrypt),
  ];
}
