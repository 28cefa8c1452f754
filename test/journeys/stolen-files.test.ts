/**
 * A thief copies the files of a workload that `workload add --network` has tied to its host's network.
 * The broker, the service and the thief each have a network namespace, and the broker freezes for every anomaly.
 */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { SIGNALS } from '../../broker/incident/anomaly/signals.ts';
import { installedCommands } from './harness/packages.ts';
import { eventually, Site, spiffeId } from './harness/site.ts';
import { softHsmToken, tokenOptions } from './harness/tokens.ts';
import { timerCommand } from './renewal/deployment.ts';

const SERVICE_NETWORK = '10.1.0';
const THIEF_NETWORK = '10.2.0';
const WORKLOAD = spiffeId('workload/invoices');
const SIGN = 'lastmile sign invoices/jwt /etc/os-release --encoding base64 --as invoices';
const SIGN_WITH_ID = `${SIGN} --request-id ${'5e'.repeat(16)}`;
const RENEW = `lastmile ${timerCommand('invoices')}`;
const DENIED = { code: 1, out: '', err: expect.stringContaining('POLICY_DENIED') };

const opened = new AsyncDisposableStack();
let broker: Site;
let service: Site;
let thief: Site;

async function newHost(): Promise<Site> {
  const site = await Site.onOwnHost(await installedCommands(), { hasOwnNetwork: true });
  site.env['LASTMILE_INSTANCE'] = '/etc/lastmile';
  return opened.adopt(site, (one) => one.remove());
}

function copyFiles(from: Site, to: Site): Promise<string> {
  return to.run(`rm -rf /etc/lastmile; mkdir /etc/lastmile; cd ${from.path('/etc/lastmile')}
    cp --dereference --parents client/invoices{.json,.pem,_key.pem} svid/svid_bundle.pem /etc/lastmile`);
}

async function json(command: string) {
  return JSON.parse((await broker.attempt(`lastmile ${command} --json`)).out);
}

async function findings() {
  return (await json('findings list')).findings;
}

beforeAll(async () => {
  broker = await newHost();
  service = await newHost();
  thief = await newHost();
  broker.link(service, SERVICE_NETWORK);
  broker.link(thief, THIEF_NETWORK);
  broker.env['LASTMILE_CA_DIR'] = broker.path('lastmile-ca');
  broker.env['LASTMILE_CA_PASSPHRASE_FILE'] = broker.write('passphrase', 'of the journey with a thief');
  await broker.run(
    `lastmile init --production --own-ca --administrator ${spiffeId('operator')} --listen ${SERVICE_NETWORK}.1 ` +
      tokenOptions(softHsmToken(broker, 'hsm', 0)),
  );
  broker.editConfig((config) => {
    // Without a learning period, the service's own first key, issuer and network would be new too.
    const counted = ['denial-burst', 'canary'];
    const signals = SIGNALS.map((signal) => [signal, counted.includes(signal) ? 'freeze' : 'off']);
    config.anomaly_detection = { learning_period: '0s', signals: Object.fromEntries(signals) };
  });
  broker.editPolicy((policy) => {
    policy.keys = [{ id: 'decoys', keys: ['decoy/*'], canary: true }];
  });
  await broker.start();
  await eventually(async () => expect(await json('keys list')).toMatchObject([{ state: 'active' }]));
  await broker.run(
    `lastmile workload add invoices --key invoices/jwt --allow sign --network ${SERVICE_NETWORK}.0/24
    lastmile ca auto-renew invoices`,
  );
  await copyFiles(broker, service);
});
afterAll(() => opened.disposeAsync());

it('lets copied files neither sign, replay nor renew, and tells the operator once', async () => {
  const signature = await service.run(SIGN_WITH_ID);
  await copyFiles(service, thief);

  for (const command of [SIGN, SIGN_WITH_ID, RENEW]) {
    const result = await thief.attempt(command);
    expect(result, command).toMatchObject(DENIED);
    expect(result.err).not.toContain(`${SERVICE_NETWORK}.0`);
  }

  await eventually(async () =>
    expect(await findings()).toMatchObject([
      { signal: 'wrong-network', workload: WORKLOAD, severity: 'alert', count: '3', network: '10.2.0.0/16' },
    ]),
  );
  const [{ id }] = await findings();
  const shown = await broker.run(`lastmile findings show ${id}`);
  expect(shown).toContain(`from ${THIEF_NETWORK}.2:`);
  // That would stop the original, and gain nothing against a copy that is denied.
  expect(shown).not.toContain('freeze workload');
  expect(await broker.run(/lastmile audit query .*/.exec(shown)[0])).not.toContain(THIEF_NETWORK);
  const { containment } = await json('audit report');
  expect(containment).toMatchObject([{ name: WORKLOAD, verdict: 'not-contained', isDeniedCopy: true }]);
  expect(containment[0].containment).toMatch(/^Not contained: credential \w+ is not frozen\.$/);
  expect((await json('status')).alarms).toContainEqual(
    expect.objectContaining({ id: 'anomaly-alert', severity: 'critical', about: [id] }),
  );
  expect(await service.run(SIGN_WITH_ID)).toBe(signature);
});

it('keeps the original signing and renewing, although the thief asks for a canary', async () => {
  expect(
    await thief.attempt(`${SIGN.replace('invoices/jwt', 'decoy/root')} --algorithm ES256`),
  ).toMatchObject(DENIED);
  expect((await findings()).map(({ signal, frozen }) => [signal, Boolean(frozen)])).toEqual([
    ['canary', false],
    ['wrong-network', false],
  ]);
  await service.run(`${SIGN}; ${RENEW}; ${SIGN}`);
});

it("reports a copy once the original has renewed, and keeps one finding for the thief's network across a restart", async () => {
  await broker.restart();
  await eventually(() => service.run(SIGN));
  expect(await thief.attempt(SIGN)).toMatchObject(DENIED);
  expect((await thief.attempt(RENEW)).err).toContain('EVIDENCE_REPLAYED');
  await eventually(async () =>
    expect((await findings()).map(({ signal }) => signal)).toEqual([
      'copied-credential',
      'canary',
      'wrong-network',
    ]),
  );
  await service.run(SIGN);
});
