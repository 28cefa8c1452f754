import type { LastmileClient } from '../broker/client/client.ts';
import type { ControlClient } from '../broker/client/control-client.ts';
import { startInstance } from '../test/fakes/instance/instance.ts';
import { operator, workload } from '../test/fakes/instance/instance-clients.ts';
import { promised, runClosedLoop, type Sample } from './closed-loop.ts';
import { countOf, median, percentile } from './statistics.ts';
import type { Row } from './targets.ts';

/**
 * Measures how key rotation affects workloads, by alternating the same load with and without rotations. Also measures
 * how quickly a watching client learns of a new version.
 */

const SIGNED = 'payments/jwt';
const ROTATED = [SIGNED, 'payments/data', 'payments/webhook'];
const IN_FLIGHT = 16;
const SLICE_SECONDS = 2;
const ROUNDS = 5;
const WATCHED = 15;
const REASON = 'bench';

export async function rotationRows(signal: AbortSignal): Promise<readonly Row[]> {
  const instance = await startInstance();
  const client = await workload(instance, 'payments');
  const admin = await operator(instance);
  try {
    await slice(client);
    const plain: Sample[] = [];
    const rotating: Sample[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      signal.throwIfAborted();
      plain.push(await slice(client));
      const sample = slice(client);
      let isOver = false;
      const ended = sample.finally(() => {
        isOver = true;
      });
      while (!isOver) await rotateAll(admin);
      rotating.push(await ended);
    }
    return [
      {
        measure: 'rotate_all_failed',
        value: rotating.reduce((sum, one) => sum + countOf(one.failures), 0),
        unit: '',
      },
      { measure: 'rotate_all_p999_vs_plain', value: p999(rotating) / p999(plain), unit: 'ratio' },
      { measure: 'watch_to_sdk_round_trips', value: await watchedRoundTrips(client, admin), unit: '' },
    ];
  } finally {
    admin.close();
    client.close();
    await instance.stop();
  }
}

function slice(client: LastmileClient): Promise<Sample> {
  const message = Buffer.from('a message');
  return runClosedLoop(
    { inFlight: IN_FLIGHT, seconds: SLICE_SECONDS },
    promised(() => client.sign({ key: SIGNED, algorithm: 'ES256', message })),
  );
}

/** Rotates the keys and resolves when all rotations have finished. */
async function rotateAll(admin: ControlClient): Promise<void> {
  const asked = { reason: REASON, overlapSeconds: 0, keepSeconds: 0 };
  await Promise.all(ROTATED.map((key) => admin.admin('RotateKey', { ...asked, key })));
  while ((await admin.admin('ListRotations', {})).rotations.length > 0);
}

function p999(samples: readonly Sample[]): number {
  const all = samples.flatMap(({ latenciesMs }) => [...latenciesMs]);
  return percentile(Float64Array.from(all).sort(), 0.999);
}

/** Returns the delay from the admin response to the client's notification, in units of one `listKeys` round trip. */
async function watchedRoundTrips(client: LastmileClient, admin: ControlClient): Promise<number> {
  const watched = client.watchKeys({ keys: [SIGNED] });
  await watched.next();
  const trips: number[] = [];
  for (let i = 0; i < WATCHED; i++) {
    const begun = performance.now();
    await client.listKeys();
    const trip = performance.now() - begun;
    const known = watched.next().then(() => performance.now());
    await admin.admin('PrepareKeyVersion', { key: SIGNED, reason: REASON });
    const changed = performance.now();
    trips.push(Math.max(0, (await known) - changed) / trip);
    const told = watched.next();
    const { versions } = await admin.admin('GetKey', { key: SIGNED });
    await admin.admin('ActivateKeyVersion', {
      key: SIGNED,
      version: versions.at(-1)!.version,
      reason: REASON,
    });
    await told;
  }
  await watched.return();
  return median(trips);
}
