import { createPublicKey } from 'node:crypto';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { operator, PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { randomFrom } from '../../fakes/runner/seed.ts';
import { until, verifyAudit } from '../../fault/broker/harness.ts';
import { findings } from './check.ts';
import { FAULTS, type Fault, Faults } from './faults.ts';
import { ONCE_KEY, PLAIN_KEY, SoakLoad } from './load.ts';

/** A slow machine runs past `seconds` to inject this many faults and to sign this often with each key. */
const MIN_FAULTS = 6;
const MIN_SIGNATURES = 50;

export interface SoakOptions {
  readonly seconds: number;
  /** The number of concurrent requests across both keys. */
  readonly inFlight: number;
  /** The mean interval between faults. */
  readonly faultEveryMs: number;
  readonly seed: number;
}

export interface SoakReport {
  readonly signatures: number;
  readonly faults: Readonly<Record<Fault, number>>;
  /** Counts of requests that never succeeded, by reason and `performed`. */
  readonly failed: Readonly<Record<string, number>>;
  /** The longest time in which one of the keys signed nothing. */
  readonly longestOutageMs: number;
  readonly longestRequestMs: number;
  readonly longestRestartMs: number;
  readonly wrong: readonly string[];
  readonly isLogSound: boolean;
}

/**
 * Runs the standard SDK under load on a plain key and on a key whose guard lets each order be signed once. Meanwhile it
 * randomly kills and stops workers, kills gateways, and kills and restarts the broker.
 */
export async function soak({ seconds, inFlight, faultEveryMs, seed }: SoakOptions): Promise<SoakReport> {
  const random = randomFrom(seed);
  const started = await startInstance({ fixedPorts: true, prepare: addRules });
  const faults = new Faults(started, random);
  try {
    for (const key of [PLAIN_KEY, ONCE_KEY]) {
      const make = ['keys', 'create', key, '--purpose', 'sign', '--algorithm', 'ES256', '--as', 'operator'];
      await runLastmile([...make, '--instance', started.directory]);
    }
    const client = await workload(started, 'payments');
    const loads = [
      new SoakLoad(client, PLAIN_KEY, Math.ceil(inFlight / 2)),
      new SoakLoad(client, ONCE_KEY, Math.floor(inFlight / 2)),
    ];
    const end = performance.now() + seconds * 1000;
    const injected = () => [...faults.counts.values()].reduce((sum, count) => sum + count, 0);
    while (performance.now() < end || injected() < MIN_FAULTS) {
      await pause(random() * 2 * faultEveryMs);
      await faults.next();
    }
    faults.end();
    await until('each key has signed', () => loads.every(({ held }) => held.length > MIN_SIGNATURES));
    await Promise.all(loads.map((load) => load.stop()));

    const keys = new Map(
      await Promise.all(
        [PLAIN_KEY, ONCE_KEY].map(
          async (key) => [key, createPublicKey((await client.getPublicKey({ key })).pem)] as const,
        ),
      ),
    );
    client.close();
    const asOperator = await operator(faults.instance);
    const wrong = await findings(asOperator, loads, keys);
    asOperator.close();
    const { isSound } = JSON.parse(await verifyAudit(faults.instance)) as { isSound: boolean };
    return {
      signatures: loads.reduce((sum, { held }) => sum + held.length, 0),
      faults: Object.fromEntries(FAULTS.map((fault) => [fault, faults.counts.get(fault)!])) as Record<
        Fault,
        number
      >,
      failed: failuresOf(loads),
      longestOutageMs: Math.max(...loads.map(({ waits }) => waits.longestOutageMs)),
      longestRequestMs: Math.max(...loads.map(({ waits }) => waits.longestRequestMs)),
      longestRestartMs: faults.longestRestartMs,
      wrong,
      isLogSound: isSound,
    };
  } finally {
    await faults.instance.stop();
  }
}

function addRules(directory: string): Promise<void> {
  return appendFile(
    join(directory, 'policy.yaml'),
    `
  - id: soak-plain
    workloads: ["${PAYMENTS}"]
    keys: ["${PLAIN_KEY}"]
    operations: [sign]
  - id: soak-once
    workloads: ["${PAYMENTS}"]
    keys: ["${ONCE_KEY}"]
    operations: [sign-jwt]
    guards: [{ unique: request.jwt.order }]
`,
  );
}

function failuresOf(loads: readonly SoakLoad[]): Readonly<Record<string, number>> {
  const found: Record<string, number> = {};
  for (const { key, failed } of loads)
    for (const { error } of failed) {
      const name = `${key} ${error.reason} ${error.performed}: ${error.message}`;
      found[name] = (found[name] ?? 0) + 1;
    }
  return found;
}
