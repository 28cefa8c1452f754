// @module-tag slow

/** Upgrades a cluster of release 0.4.0 under load, rolls a member back, and switches over. The tests run in order. */

import { appendFileSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { MAIN } from '../../fakes/instance/instance.ts';
import { BILLING } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { OldRelease } from './old-release.ts';

const BUDGET = 8;
const RULE = `  - { id: releases, workloads: ["${BILLING}"], keys: [payments/jwt], operations: [sign], limits: [{ max: ${BUDGET}, per: life, by: key }] }\n`;
const FILL_POOL = 'keys pool fill dns --algorithm ES256 --size 1';
const PATIENTLY = { timeout: 120_000, interval: 300 };

const release = new OldRelease('94853043');
const opened = new AsyncDisposableStack();
const failures: string[] = [];
let cluster: RunningCluster;
let one: ClusterBroker;
let two: ClusterBroker;
let three: ClusterBroker;
let oldTables: unknown;
let spent = 0;
let signed = 0;
let stopLoad: (() => Promise<void>) | undefined;

/** Points the link that starts a broker at a build, and returns the link. */
function install(number: number, program: string): string {
  const link = join(release.directory, `lastmile-${number}`);
  rmSync(link, { force: true });
  symlinkSync(program, link);
  return link;
}

async function succeeds(broker: ClusterBroker, line: string, as = 'operator'): Promise<string> {
  const { code, out, err } = await broker.type(line, as, 'a message');
  expect(code, `${line}: ${err}`).toBe(0);
  return out;
}

async function refuses(broker: ClusterBroker, line: string, as = 'operator'): Promise<string> {
  const { code, out, err } = await broker.type(line, as, 'a message');
  expect(code, `${line}: ${out}`).not.toBe(0);
  return err;
}

async function upgrade(number: number): Promise<void> {
  install(number, MAIN);
  expect(await succeeds(cluster.brokers[number - 1], 'upgrade --reason next')).toContain(MAIN);
}

const allServing = () => vi.waitFor(() => succeeds(one, 'status --all'), PATIENTLY);

/** A broker applies every earlier record before it spends, and stops at one that it does not know. */
async function spendAt(...brokers: ClusterBroker[]): Promise<void> {
  await allServing();
  for (const broker of brokers) await succeeds(broker, 'sign payments/jwt', 'billing');
  spent += brokers.length;
}

/** Waits until the heartbeats make the switch-over name exactly these members. */
function expectSwitchOverRefused(...lacking: ClusterBroker[]): Promise<void> {
  return vi.waitFor(async () => {
    const refusal = await refuses(one, 'cluster switch-over --reason next');
    const named = [two, three].filter(({ origin }) => refusal.includes(origin));
    expect(named.length, refusal).toBe(lacking.length);
    for (const { origin } of lacking) expect(refusal).toContain(origin);
  }, PATIENTLY);
}

const databaseTables = () =>
  cluster.postgres.primary.query("SELECT tablename FROM pg_tables WHERE schemaname = 'lastmile' ORDER BY 1");

/** Signs under a plain rule at each broker, with no other to fail over to. Returns the function that stops it. */
async function startLoad(brokers: readonly ClusterBroker[]): Promise<() => Promise<void>> {
  const clients = await Promise.all(brokers.map((at) => at.workload('payments', { deadlineMs: 120_000 })));
  let isRunning = true;
  const loops = clients.map(async (client) => {
    while (isRunning) {
      await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'load' }).then(
        () => signed++,
        (error) => failures.push(String(error)),
      );
      await pause(200);
    }
    client.close();
  });
  return async () => {
    isRunning = false;
    await Promise.all(loops);
  };
}

describe.runIf(release.isAvailable)('a cluster that release 0.4.0 founded', { timeout: 300_000 }, () => {
  beforeAll(async () => {
    opened.defer(() => release.remove());
    await release.build();
    cluster = opened.use(
      await startCluster({
        brokers: 2,
        programs: [1, 2].map((number) => install(number, release.program)),
        prepare: async (directory) => appendFileSync(join(directory, 'policy.yaml'), `\n${RULE}`),
      }),
    );
    [one, two] = cluster.brokers;
    oldTables = await databaseTables();
    stopLoad = await startLoad([one, two]);
  }, 300_000);
  afterAll(async () => {
    await stopLoad?.();
    await opened.disposeAsync();
  });

  it('replicates spends, freezes and policy changes from an upgraded leader to a 0.4.0 member', async () => {
    await spendAt(two);
    await upgrade(1);
    await succeeds(one, 'freeze key payments/data --reason drill');
    const policy = readFileSync(join(one.directory, 'policy.yaml'), 'utf8');
    for (const change of ['first', 'second']) {
      writeFileSync(join(one.directory, 'next.yaml'), `${policy}\n# The ${change} change.\n`);
      const proposal = await succeeds(one, 'policy propose next.yaml --at-once --reason drill --json');
      await succeeds(
        one,
        `policy activate --hash ${JSON.parse(proposal).policyHash} --at-once --reason drill`,
      );
    }
    await spendAt(one, two);
    expect(await succeeds(two, 'freezes')).toContain('payments/data');
    await vi.waitFor(
      () => expect(readFileSync(join(two.directory, 'policy.yaml'), 'utf8')).toContain('The second change'),
      PATIENTLY,
    );
  });

  it("refuses `cluster add`, and lets a listed 0.4.0 broker join from the upgraded leader's snapshot", async () => {
    const { broker, publicKey } = await cluster.newHost();
    three = broker;
    const add = `cluster add --origin ${three.origin} --public-key ${publicKey} --reason more`;
    expect(await refuses(one, add)).toContain('switch-over');

    const entry = { origin: three.origin, public_key: publicKey };
    for (const member of [one, two, three]) {
      await editYaml(member, (yaml) => yaml.addIn(['cluster', 'members'], entry));
    }
    for (const member of [one, two]) await succeeds(member, 'config reload');
    await cluster.postgres.primary.until(`SELECT FROM lastmile.snapshot WHERE origin = '${one.origin}'`);
    await three.startWith(release.program);
    await spendAt(three);
    expect(await succeeds(three, 'freezes')).toContain('payments/data');
    expect(await databaseTables()).toEqual(oldTables);
  });

  it('rolls a member back to 0.4.0, and refuses the switch-over while a member runs it', async () => {
    await expectSwitchOverRefused(two, three);
    await upgrade(2);
    await spendAt(two);
    await expectSwitchOverRefused(three);
    expect(await succeeds(two, 'upgrade --back --reason slower')).toContain(release.program);
    await spendAt(two);
    await expectSwitchOverRefused(two, three);
  });

  it('refuses the switch-over and key pools while a stopped member last ran 0.4.0', async () => {
    await three.stop();
    await upgrade(2);
    await expectSwitchOverRefused(three);
    expect(await refuses(one, FILL_POOL)).toContain(`upgrade and start ${three.origin}`);
  });

  it('switches over once every member is upgraded, and then refuses a rollback', async () => {
    await three.startWith(MAIN);
    const printed = await vi.waitFor(() => succeeds(one, 'cluster switch-over --reason next'), PATIENTLY);
    expect(printed).toMatch(/roll(ed)? ?back/);
    await spendAt(two, three);
    await succeeds(one, FILL_POOL);

    expect(await refuses(two, 'upgrade --back --reason slower')).toContain('switched over');
    install(2, release.program);
    expect(await refuses(two, 'upgrade --reason slower')).toContain('written by a newer version');
    await three.stop();
    await expect(three.startWith(release.program)).rejects.toThrow('written by a newer version');
    await three.startWith(MAIN);
  });

  it('has failed no plain request, and has counted every spend once', async () => {
    await stopLoad?.();
    expect(failures).toEqual([]);
    expect(signed).toBeGreaterThan(0);
    expect(spent).toBe(BUDGET);
    await allServing();
    for (const broker of [one, two, three]) {
      expect(await refuses(broker, 'sign payments/jwt', 'billing')).toContain('RATE_LIMITED');
    }
  });
});
