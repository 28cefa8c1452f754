/** Compares a three-broker cluster with one broker, on a real PostgreSQL with fsync on and no standby. */

import { appendFile, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type LastmileClient, LastmileError } from '../../broker/client/client.ts';
import { type RunningCluster, startCluster } from '../../test/fakes/cluster/cluster.ts';
import { PAYMENTS } from '../../test/fakes/instance/instance-clients.ts';
import { fullestWindow } from '../../test/fault/cluster/history.ts';
import { brokerProcesses, cpuMs } from '../linux-processes.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { pgbenchMs } from './pgbench.ts';

const ROUNDS = 5;
const SLICE_MS = 2000;
/** Per broker. */
const IN_FLIGHT = 32;
const FREEZES = 10;
const LIMIT = { max: 200, perMs: 1000, forMs: 8000, inFlight: 8 };
const ONE_BY_ONE = 300;

const TERMS = {
  plain: {},
  guard: { guards: [{ unique: 'request.jwt.sub' }] },
  limit: { limits: [{ max: LIMIT.max, per: `${LIMIT.perMs / 1000}s`, by: 'key' }] },
};
type Rule = keyof typeof TERMS;

interface Measured {
  readonly cluster: RunningCluster;
  /** One client per broker. */
  readonly clients: readonly LastmileClient[];
}

let serial = 0;
const keyOf = (rule: string): string => `bench/${rule}`;
const mint = (client: LastmileClient, rule: Rule): Promise<unknown> =>
  client.signJwt({ key: keyOf(rule), claims: { sub: String(serial++) }, lifetimeSeconds: 60 });

export async function clusterRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using opened = new AsyncDisposableStack();
  const [one, three] = [await open(1, opened), await open(3, opened)];
  const rows = [
    ...(await cpuRows(one, three, signal)),
    ...(await freezeRows(three, signal)),
    ...(await limitRows(three, signal)),
  ];
  const guardMs = await addedByGuard(three.clients[0]!, signal);
  for (const broker of three.cluster.brokers) await broker.stop();
  const bareMs = await pgbenchMs(three.cluster.postgres);
  return [
    ...rows,
    { measure: 'guard_added_ms_p50', value: guardMs, unit: 'ms' },
    { measure: 'pgbench_ms_p50', value: bareMs, unit: 'ms' },
    { measure: 'guard_pg_vs_pgbench', value: guardMs / bareMs, unit: 'ratio' },
  ];
}

async function open(brokers: number, opened: AsyncDisposableStack): Promise<Measured> {
  const rules = Object.entries(TERMS).map(
    ([id, terms]) =>
      `\n  - ${JSON.stringify({ id, workloads: [PAYMENTS], keys: [keyOf(id)], operations: ['sign-jwt'], ...terms })}`,
  );
  const prepare = (directory: string) => appendFile(join(directory, 'policy.yaml'), rules.join(''));
  const cluster = opened.use(await startCluster({ brokers, prepare, isDirect: true }));
  await cluster.postgres.primary.set('fsync', 'on');
  await using admin = await cluster.brokers[0]!.operator();
  for (const rule of Object.keys(TERMS))
    await admin.admin('CreateKey', { key: keyOf(rule), purpose: 'sign', algorithms: ['ES256'] });
  const clients: LastmileClient[] = [];
  for (const broker of cluster.brokers) {
    // Use a client with retries first: each broker must self-test the new keys on its tokens.
    await using first = await broker.workload();
    for (const rule of Object.keys(TERMS)) await mint(first, rule as Rule);
    clients.push(opened.use(await broker.workload('payments', { maxAttempts: 1 })));
  }
  return { cluster, clients };
}

/** Runs `turn` in a loop, with `inFlight` concurrent calls per broker. */
async function runConcurrently(
  { clients }: Measured,
  { inFlight, forMs, signal }: { inFlight: number; forMs: number; signal: AbortSignal },
  turn: (client: LastmileClient) => Promise<unknown>,
): Promise<void> {
  const end = performance.now() + forMs;
  const lane = async (client: LastmileClient): Promise<void> => {
    while (performance.now() < end && !signal.aborted) await turn(client);
  };
  await Promise.all(clients.flatMap((client) => Array.from({ length: inFlight }, () => lane(client))));
  signal.throwIfAborted();
}

/** Returns the CPU microseconds per signature across the brokers, their children and the database. */
async function cpuPerOperation(measured: Measured, rule: Rule, signal: AbortSignal): Promise<number> {
  const { brokers, postgres } = measured.cluster;
  const postmaster = Number.parseInt(
    await readFile(join(postgres.primary.data, 'postmaster.pid'), 'utf8'),
    10,
  );
  const parents = [postmaster, ...brokers.map(({ instance }) => instance.pid)];
  const used = () => new Map(parents.flatMap(brokerProcesses).map(({ pid }) => [pid, cpuMs(pid)]));
  const before = used();
  let done = 0;
  await runConcurrently(measured, { inFlight: IN_FLIGHT, forMs: SLICE_MS, signal }, (client) =>
    mint(client, rule).then(() => done++),
  );
  return ([...used()].reduce((sum, [pid, ms]) => sum + ms - (before.get(pid) ?? 0), 0) * 1000) / done;
}

async function cpuRows(one: Measured, three: Measured, signal: AbortSignal): Promise<readonly Row[]> {
  const rows: Row[] = [];
  const ratios: number[] = [];
  for (const rule of ['plain', 'guard'] as const) {
    // Warm up, so that every broker's JIT has seen a similar number of requests.
    for (const warming of [one, three, three, three, one, three, three, three])
      await cpuPerOperation(warming, rule, signal);
    const rounds: (readonly [number, number])[] = [];
    for (let round = 0; round < ROUNDS; round++)
      rounds.push([await cpuPerOperation(one, rule, signal), await cpuPerOperation(three, rule, signal)]);
    ratios.push(median(rounds.map(([alone, among]) => among / alone)));
    rows.push(
      { measure: `cpu_us_per_op_1_${rule}`, value: median(rounds.map(([alone]) => alone)), unit: 'µs' },
      { measure: `cpu_per_op_3_vs_1_${rule}`, value: ratios.at(-1)!, unit: 'ratio' },
    );
  }
  return [...rows, { measure: 'cpu_per_op_3_vs_1', value: Math.max(...ratios), unit: 'ratio' }];
}

/** Returns false if the call is denied with `reason`, and rethrows other errors. */
async function isSigned(call: Promise<unknown>, reason: string): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof LastmileError && error.reason === reason) return false;
    throw error;
  }
}

async function freezeRows({ cluster, clients }: Measured, signal: AbortSignal): Promise<readonly Row[]> {
  const times: number[] = [];
  const request = { kind: 'key', subject: keyOf('plain'), reason: 'bench' };
  const until = (wanted: boolean) =>
    Promise.all(
      clients.map(async (client) => {
        while ((await isSigned(mint(client, 'plain'), 'KEY_UNUSABLE')) !== wanted) signal.throwIfAborted();
      }),
    );
  for (let i = 0; i < FREEZES; i++) {
    await using admin = await cluster.brokers[i % clients.length]!.operator();
    await admin.admin('ListFreezes', {});
    const began = performance.now();
    await Promise.all([
      until(false).then(() => times.push(performance.now() - began)),
      admin.admin('Freeze', request),
    ]);
    await admin.admin('Unfreeze', request);
    await until(true);
  }
  return [{ measure: 'freeze_everywhere_ms', value: Math.max(...times), unit: 'ms' }];
}

async function limitRows(measured: Measured, signal: AbortSignal): Promise<readonly Row[]> {
  const uses: { asked: number; answered: number }[] = [];
  await runConcurrently(measured, { ...LIMIT, signal }, async (client) => {
    const asked = performance.now();
    if (await isSigned(mint(client, 'limit'), 'RATE_LIMITED'))
      uses.push({ asked, answered: performance.now() });
    // Slow down: a caller with over 100 denials a second is blocked for probing.
    else await pause(100);
  });
  const fullest = fullestWindow(uses, LIMIT.perMs) / LIMIT.max;
  return [
    { measure: 'shared_limit_error', value: Math.max(0, fullest - 1), unit: 'ratio' },
    {
      measure: 'shared_limit_use',
      value: uses.length / ((LIMIT.max * LIMIT.forMs) / LIMIT.perMs),
      unit: 'ratio',
    },
  ];
}

/** Returns the median latency that a guard adds, from alternating sequential calls. */
async function addedByGuard(client: LastmileClient, signal: AbortSignal): Promise<number> {
  const times = { plain: [] as number[], guard: [] as number[] };
  for (let i = 0; i < ONE_BY_ONE; i++)
    for (const rule of ['plain', 'guard'] as const) {
      signal.throwIfAborted();
      const began = performance.now();
      await mint(client, rule);
      times[rule].push(performance.now() - began);
    }
  return median(times.guard) - median(times.plain);
}
