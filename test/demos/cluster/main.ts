/**
 * `npm run demo:cluster [-- --short]`: runs three brokers on PostgreSQL behind a TCP balancer, under load, through a
 * series of disruptions. Exits 1 if a request fails, a freeze is late or a login attempt is wasted. `--short` is for
 * tests on busy machines: it checks ordering but not timing, and does not restart the killed broker.
 */

import { parseArgs } from 'node:util';
import { table } from '../../../broker/cli/shared/output.ts';
import { startCluster } from '../../fakes/cluster/cluster.ts';
import { configureNextPins, writeNextPins } from '../../fakes/instance/changing-tokens.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { faultsOf } from '../rotation/table.ts';
import { startBalancer } from './balancer.ts';
import { Load } from './load.ts';
import { type Brokers, changePin, comeBack, freeze, kill, rotate, spread, stageAndGoBack } from './steps.ts';

const isShort = parseArgs({ options: { short: { type: 'boolean' } } }).values.short === true;
const print = (text: string): void => void process.stdout.write(`${text}\n`);

await using opened = new AsyncDisposableStack();
print(
  'Three brokers share two tokens and one PostgreSQL. Workloads sign through a TCP balancer, whatever happens.',
);
// This shim counts the wrong PINs that reach the tokens.
const front = opened.adopt(new FaultyCryptoki(MODULE), (made) => made.remove());
const cluster = opened.use(
  await startCluster({
    prepare: async (directory) => {
      configureNextPins(directory);
      writeNextPins(directory, 'a', 'b');
    },
    configure: (yaml) => {
      for (const token of [0, 1]) {
        yaml.setIn(['tokens', token, 'module'], front.module);
        for (const [name, value] of Object.entries(front.environment))
          yaml.setIn(['tokens', token, 'environment', name], value);
      }
    },
  }),
);
const brokers = cluster.brokers as Brokers;
const { target } = opened.use(await startBalancer(brokers.map(({ instance }) => instance.workloadsPort)));
const clients = await Promise.all(
  Array.from({ length: isShort ? 3 : 6 }, () =>
    brokers[0].workload('payments', { target, deadlineMs: 60_000 }),
  ),
);
for (const client of clients) opened.use(client);

const steps = new Map<string, (load: Load) => Promise<string>>([
  ['spread the load', (load) => spread(brokers, load)],
  ['freeze a key', () => freeze(brokers, isShort ? Number.POSITIVE_INFINITY : 1000)],
  ['rotate a key', (load) => rotate(brokers, load)],
  ["change a token's PIN", () => changePin(brokers, front)],
  ['stage a policy', () => stageAndGoBack(brokers)],
  ['kill a broker', (load) => kill(brokers, load)],
]);
if (!isShort) steps.set('start it again', () => comeBack(brokers));

const faults: string[] = [];
const outcomes = new Map<string, { readonly seconds: string; readonly seen: string }>();
const load = new Load(clients, [...steps.keys()][0]!, isShort ? 100 : 20);
try {
  for (const [name, step] of steps) {
    load.step = name;
    const begun = performance.now();
    const seen = await step(load).catch((error: unknown) => {
      faults.push(`${name}: ${String(error)}`);
      return 'FAILED';
    });
    await load.more(isShort ? 2 : 50);
    outcomes.set(name, { seconds: ((performance.now() - begun) / 1000).toFixed(1), seen });
  }
} finally {
  await load[Symbol.asyncDispose]();
}

const { rows } = load.table;
print(
  table(
    ['WHAT', 'SECONDS', 'REQUESTS', 'RETRIES', 'FAILED', 'SEEN'],
    rows.map(({ item, requests, retries, failed, wrong }) => {
      const { seconds, seen } = outcomes.get(item)!;
      return [
        item,
        seconds,
        requests,
        retries,
        [...failed.values()].reduce((sum, times) => sum + times, wrong),
        seen,
      ];
    }),
  ),
);
print(`wrong PINs that reached a token: ${front.wrongPins}`);
faults.push(...faultsOf(rows, Number.POSITIVE_INFINITY));
for (const fault of faults) print(fault);
if (faults.length > 0 || front.wrongPins > 0) process.exitCode = 1;
