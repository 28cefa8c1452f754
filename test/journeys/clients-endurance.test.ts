// @module-tag slow

/** The long round of clients.test.ts: credentials expire, connections are forgotten, brokers die, and the previous release's libraries run. */

import { mkdirSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { NetworkPath } from '../fakes/network/network-path.ts';
import { CREDENTIAL_LIFETIME_MS, certificateOf, POD, targetOf } from './clients/deployment.ts';
import { Driver, hex } from './clients/driver.ts';
import { keepSigning } from './clients/load.ts';
import { installPrevious } from './clients/previous.ts';
import {
  clients,
  connect,
  connectApp,
  deployment,
  drivers,
  inEach,
  LANGUAGES,
  message,
  opened,
  pod,
  SIGN,
  startClients,
  writeToken,
} from './clients/set-up.ts';
import { eventually } from './harness/site.ts';

const until = (time: number) => eventually(() => expect(Date.now()).toBeGreaterThan(time));

beforeAll(startClients);
afterAll(() => opened.disposeAsync());

it.each(LANGUAGES)(
  "the previous release's %s library works, and shares data with this one",
  async (language) => {
    const directory = deployment.home.path(`${language}-previous`);
    mkdirSync(directory);
    const driver = opened.adopt(new Driver(await installPrevious(language, directory)), (each) =>
      each.kill(),
    );
    const old = await driver.connect(deployment.profile(certificateOf(`app/${language}`)));
    const current = clients[language];

    const { signature } = await eventually(() => old.call('sign', SIGN));
    const { mac } = await old.call('mac', { key: 'shared/mac', message });
    for (const [call, request] of [
      ['verify', { ...SIGN, signature }],
      ['verifyMac', { key: 'shared/mac', message, mac }],
    ] as const) {
      for (const client of [old, current])
        expect(await client.call(call, request)).toMatchObject({ valid: true });
      expect(await old.call(call, { ...request, message: hex('other') })).toMatchObject({ valid: false });
    }
    const claims = { sub: language, aud: 'bank' };
    const { jwt } = await old.call('signJwt', { key: 'shared/jwt', claims, lifetimeSeconds: 600 });
    expect(await old.call('verifyJwt', { key: 'shared/jwt', jwt })).toMatchObject({ claims });
    expect((await old.call('getPublicKey', { key: SIGN.key })).pem).toContain('PUBLIC KEY');

    for (const algorithm of ['A256GCM', 'RSA-OAEP-256']) {
      const key = `own/${language}-${algorithm.toLowerCase()}`;
      await deployment.operator.run(`keys create ${key} --purpose encrypt --algorithm ${algorithm}`);
      await deployment.untilActive(key, 1);
      const stored = [];
      for (const writer of [old, current])
        stored.push((await writer.call('seal', { key, plaintext: message })).sealed);
      stored.push((await old.call('encrypt', { key, plaintext: message })).ciphertext);
      await deployment.rotate(key, 2);
      for (const sealed of stored) {
        const rewrapped = await old.call('rewrap', { key, sealed });
        for (const reader of [old, current]) {
          const opened = await reader.call('open', { key, sealed: rewrapped.sealed });
          expect(opened).toMatchObject({ plaintext: message, version: 2 });
        }
      }
    }
    expect(await driver.end()).toBe(0);
  },
);

it('no client fails a call when its certificate is renewed, and one that is renewed late recovers', async () => {
  const expiry = Date.now() + 30_000;
  await inEach(async (language) => {
    const name = `renewing/${language}`;
    const lateName = `${name}-late`;
    await deployment.home.renewIdentity(name, new Date(expiry));
    await deployment.home.renewIdentity(lateName, new Date(expiry));
    const client = await connect(language, certificateOf(name));
    const late = await connect(language, certificateOf(lateName));
    await late.call('sign', SIGN);
    const load = keepSigning(client);
    await load.more();
    await deployment.home.renewIdentity(name);
    await until(expiry + 1000);
    await load.more();
    expect(await load.stop(), language).toEqual([]);

    expect(await late.refusal('sign', SIGN), language).toMatchObject({
      reason: 'SVID_EXPIRED',
      performed: 'no',
    });
    await deployment.home.renewIdentity(lateName);
    await late.call('sign', SIGN);
  });
});

it('no client fails a call when its token and its credential expire, once the kubelet has renewed the token', async () => {
  const expiry = Date.now() + 20_000;
  await inEach(async (language) => {
    const profile = pod({ exp: Math.floor(expiry / 1000) });
    const client = await connect(language, profile);
    const load = keepSigning(client);
    await load.more();
    writeToken(profile.evidence.path);
    await until(expiry + CREDENTIAL_LIFETIME_MS);
    await load.more();
    expect(await load.stop(), language).toEqual([]);
    await client.call('close');
  });
  expect(await deployment.uses(`--workload ${POD}`)).not.toEqual([]);
});

it('every client replaces a connection that the network has forgotten', async () => {
  await using network = await NetworkPath.to([deployment.ports[0]]);
  const own = await inEach((language) => connectApp(language, { target: targetOf(network.ports) }));
  for (const client of own) await client.call('sign', SIGN);
  network.forget();
  await Promise.all(own.map((client) => eventually(() => client.call('sign', SIGN))));
  for (const client of own) await client.call('close');
});

it('no client fails a call while each broker dies in turn, with a certificate or a token', async () => {
  const pods = await inEach((language) => connect(language, pod()));
  const loads = [...Object.values(clients), ...pods].map((client) => keepSigning(client));
  const more = () => Promise.all(loads.map((load) => load.more()));
  await more();
  for (const site of deployment.sites) {
    await site.stop('SIGKILL');
    await more();
    await site.start();
    await eventually(() => site.as('operator').run('status'));
  }
  await more();
  expect(await Promise.all(loads.map((load) => load.stop()))).toEqual(loads.map(() => []));
});

it.each(LANGUAGES)('%s exits by itself afterwards, without having logged anything', async (language) => {
  await clients[language].call('close');
  expect(await drivers[language].end()).toBe(0);
  expect(drivers[language].stderr).toBe('');
});
