// @module-tag slow
// @module-tag alone

/**
 * Runs every consumer at once through one sequence of events. No request may fail, except during a suspension.
 * To run a part, name consumers, events or both: LASTMILE_ROTATION_ONLY=nginx,planned,roll-back.
 */

import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { type ControlClient, connectControl } from '../../broker/client/control-client.ts';
import { Site } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';
import { Cli, connectOptions, JwksVerifier, Sdk } from './rotation/direct.ts';
import { Events } from './rotation/events.ts';
import { IntermediateCa } from './rotation/intermediate.ts';
import { KubeApiserver } from './rotation/kubernetes.ts';
import { Load } from './rotation/load.ts';
import { Apache, JavaSigner, Nginx } from './rotation/pkcs11.ts';
import { SshClient } from './rotation/ssh.ts';
import { TransitClient } from './rotation/transit.ts';

const CONSUMERS = {
  sdk: Sdk,
  cli: Cli,
  jwks: JwksVerifier,
  nginx: Nginx,
  apache: Apache,
  java: JavaSigner,
  ssh: SshClient,
  transit: TransitClient,
  intermediate: IntermediateCa,
  kubernetes: KubeApiserver,
};

const EVENTS = {
  planned: () => events.rotate(),
  'roll-back': () => events.rollBack(),
  'rotation-after-roll-back': () => events.rotate(),
  scheduled: () => events.rotateOnSchedule(),
  'identity-renewal': () => events.renewIdentities(),
  'pin-change': () => events.changePins(),
  'pin-change-in-one-command': () => events.changePinFiles(),
  'token-drain': () => events.drainTokens(),
  'live-upgrade': () => events.upgrade(),
  'scheduled-deactivation': () => events.awaitDeactivation(),
  'suspend-and-resume': () => events.suspendAndResume(),
};

const ONLY = process.env['LASTMILE_ROTATION_ONLY']?.match(/[^,]+/g) ?? [];

function selected<T>(table: Record<string, T>): [string, T][] {
  const named = ONLY.filter((name) => name in table);
  return (named.length > 0 ? named : Object.keys(table)).map((name) => [name, table[name]!]);
}

let site: Site;
let control: ControlClient;
let events: Events;
let loads: Load[] = [];
let failed: string | undefined;

/** Waits for every load before failing, so that no program starts after the clean-up. */
async function forEachLoad(work: (load: Load) => Promise<void>) {
  const running = loads.map(work);
  await Promise.allSettled(running);
  await Promise.all(running);
}

beforeAll(async () => {
  for (const name of ONLY) expect(Object.keys({ ...CONSUMERS, ...EVENTS })).toContain(name);
  site = await Site.create();
  await site.init(softHsmToken(site, 'a', 0), softHsmToken(site, 'b', 1));
  site.env['LASTMILE_INSTANCE'] = site.path('.lastmile');
  site.env['LASTMILE_AGENT_CONFIG'] = site.write('agent.yaml', 'timeout: 100s\n');
  loads = selected(CONSUMERS).map(([name, Kind]) => new Load(new Kind(site, name)));
  for (const { consumer } of loads) await consumer.configure();
  await site.start();
  const operator = site.as('operator');
  for (const step of ['keys create lastmile/log', 'audit verifier-key'])
    await operator.run(site.printedStep(step).replace('lastmile ', ''));
  for (const { consumer } of loads)
    for (const [key, options] of Object.entries(consumer.creates))
      await operator.run(`keys create ${consumer.name}/${key} ${options}`);
  control = await connectControl(connectOptions(site, 'operator', 'control'));
  events = new Events(site, loads, control);
});

afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail' || failed !== undefined) return;
  failed = task.name;
  const { out } = await site.as('operator').attempt('keys rotation list');
  const logs = loads.flatMap(({ consumer, failures }) => [
    `--- ${consumer.name}`,
    ...failures.slice(0, 3),
    consumer.log(),
  ]);
  process.stderr.write([out, site.broker!.output().slice(-3000), ...logs, ''].join('\n'));
});

afterAll(async () => {
  await forEachLoad((load) => load.stop());
  await forEachLoad(({ consumer }) => consumer.stop());
  control?.close();
  await site?.remove();
});

it('every client application starts as its integration guide describes, and completes a request', () =>
  forEachLoad(async (load) => {
    await load.consumer.start();
    await load.request();
    expect(load.failures).toEqual([]);
    load.start();
  }));

it.each(selected(EVENTS))(
  'the event "%s" leaves no unexpected request failure, and earlier signatures and ciphertexts stay usable',
  async (name, happen) => {
    if (failed !== undefined) throw new Error(`"${failed}" failed, and this event builds on it`);
    await happen();
    await forEachLoad(async (load) => {
      await load.reaches(events.version);
      await load.restart(name === 'roll-back' || name === selected(EVENTS).at(-1)![0]);
      const { keys, name: consumer } = load.consumer;
      expect((await load.request())?.versions, consumer).toEqual(keys.map(() => events.version));
      await load.readBack();
    });
    expect(loads.flatMap(({ failures }) => failures)).toEqual([]);
  },
);

it('no client request has failed and the audit log verifies at the end of the key rotation scenario', async () => {
  await forEachLoad((load) => load.stop());
  expect(loads.flatMap(({ failures }) => failures).slice(0, 5)).toEqual([]);
  expect(await site.as('operator').run('audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
  const counts = loads.map(({ consumer, results }) => `${consumer.name} ${results.length}`);
  process.stdout.write(`requests served: ${counts.join(', ')}\n`);
});

it('both tokens log in after a restart, with the PINs that the events have left in their files', () =>
  events.restart());
