/** Two real brokers share one token under different names, behind a module that counts wrong PINs. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { configureNextPins, writeNextPins } from '../../fakes/instance/changing-tokens.ts';
import { status } from '../../fakes/instance/instance-clients.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { killTokenWorker, Load } from '../../fault/broker/harness.ts';
import { MODULE } from '../../integration/pkcs11/soft-token.ts';
import { interruptCreation, leftoverAlarms, useOnlyToken } from './leftovers.ts';

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });

const front = new FaultyCryptoki(MODULE);
let cluster: RunningCluster | undefined;
let here: ClusterBroker;
let there: ClusterBroker;

beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: async (directory) => {
      useOnlyToken(directory, front);
      configureNextPins(directory);
      writeNextPins(directory, 'a');
    },
    configure: (yaml, i) => {
      yaml.setIn(['tokens', 0, 'name'], ['a', 'other'][i]);
      yaml.set('region', 'eu');
      yaml.setIn(['tokens', 0, 'region'], 'eu');
    },
  });
  [here, there] = cluster.brokers as [ClusterBroker, ClusterBroker];
});
afterAll(async () => {
  await cluster?.[Symbol.asyncDispose]();
  front.remove();
});

const until = (check: () => Promise<unknown>) => vi.waitFor(check, { timeout: 60_000, interval: 100 });

async function statusAt(broker: ClusterBroker) {
  await using admin = await broker.operator();
  return await status(admin);
}

const becomes = (broker: ClusterBroker, state: string) =>
  until(async () => expect((await statusAt(broker)).tokens[0]!.state).toBe(state));

/** Also accepts exit code 5: on a slow machine the other broker may confirm late. */
async function run(broker: ClusterBroker, line: string): Promise<string> {
  const { code, out, err } = await broker.type(`tokens ${line} --reason routine`);
  expect([0, 5], out + err).toContain(code);
  return out;
}

it('one command changes the PIN for both brokers, with no failed request or login', async () => {
  await using opened = new AsyncDisposableStack();
  const loads: Load[] = [];
  for (const broker of [here, there]) {
    const client = opened.use(await broker.workload('payments', { deadlineMs: 60_000 }));
    loads.push(opened.adopt(new Load(client, broker.directory, 1), (load) => load.stop()));
  }
  const bothServe = () => Promise.all(loads.map((load) => load.more(10)));
  await bothServe();
  expect(await run(here, 'change-pin a')).toContain('all other brokers are up to date');
  await bothServe();
  await Promise.all(loads.map((load) => load.stop()));
  expect(loads.map((load) => load.reasons())).toEqual([{}, {}]);
  expect([front.calls('C_SetPIN'), front.wrongPins]).toEqual([1, 0]);
});

it('a token drain reaches a broker that knows the same token by another name, and can be lifted there', async () => {
  const { soleKeys } = (await statusAt(here)).tokens[0]!;
  await run(here, `drain a --stranded ${soleKeys.length}`);
  await becomes(there, 'draining');
  await run(there, 'undrain other');
  await becomes(here, 'ready');
  expect((await there.type('tokens list')).out).toMatch(/^other +eu +ready/m);
});

it('a token freeze reaches a broker that knows the same token by another name, and can be lifted there', async () => {
  const stateThere = async () => (await there.type('status')).out;
  await here.type('freeze token a --reason drill');
  await until(async () => expect(await stateThere()).toMatch(/^not serving: .*other is frozen/m));
  await there.type('unfreeze token other --reason drill');
  expect(await stateThere()).toContain('nothing is frozen');
});

it('an HSM that drops out during a key creation needs no operator afterwards', async () => {
  // The object stays until the peer has seen it.
  front.fail('C_DestroyObject', 'CKR_ACTION_PROHIBITED', 1000);
  await interruptCreation(here, front);
  await until(async () => {
    expect((await there.type('keys unknown interrupted/mac')).out).toMatch(/^interrupted\/mac +1 /m);
  });
  front.heal();
  await until(async () => {
    const { out } = await here.type('audit query --operation remove-unfinished --performed yes');
    expect(out).toContain('interrupted/mac');
    expect([await leftoverAlarms(here), await leftoverAlarms(there)]).toEqual([[], []]);
  });
  await becomes(there, 'ready');
  const { out } = await there.type('keys create interrupted/mac --purpose mac --algorithm HS256 --json');
  // A leftover would have taken its number out of use.
  expect(JSON.parse(out).versions).toMatchObject([{ version: 1 }]);
});

it('a restarted worker logs in while the database is unreachable', async () => {
  await using admin = await there.operator();
  there.path.cut();
  await killTokenWorker(admin, 'other');
  await becomes(there, 'ready');
  there.path.mend();
  expect(front.wrongPins).toBe(0);
});

it('a PIN rejected at one broker is not tried by the other, and one unblock clears both', async () => {
  const file = join(here.directory, 'secrets/token-a.pin');
  const right = readFileSync(join(here.directory, 'secrets/token-a.next-pin'));
  // The `pin` file still contains the old PIN.
  expect((await here.type('tokens release a --use pin --reason mistaken')).code).toBe(1);
  await until(async () => expect((await statusAt(there)).warnings.join()).toContain('no broker logs in'));
  await using admin = await there.operator();
  await killTokenWorker(admin, 'other');
  await becomes(there, 'blocked');
  writeFileSync(file, right);
  await run(there, 'unblock other');
  await becomes(there, 'ready');
  await until(async () => expect((await statusAt(here)).warnings.join()).not.toContain('rejected'));
  expect(front.wrongPins).toBe(1);
});
