// @module-tag slow
// @module-tag starts-first

import { expect, it, onTestFinished } from 'vitest';
import { NetHsm } from './devices/nethsm.ts';
import { CURVES, firstHour, RSA } from './first-hour.ts';
import { eventually, Site } from './harness/site.ts';
import { vendorToken } from './harness/tokens.ts';

const device = new NetHsm();
const { site, status, expectRecovery } = firstHour(device, {
  creates: CURVES,
  imports: [...CURVES, ...RSA],
  asIs: ['RS256', 'RS384', 'RS512'],
});

it('imports a key and signs without NetHSM administrator credentials, also after outages', async () => {
  const other = await Site.create();
  onTestFinished(() => other.remove());
  const second = new NetHsm();
  await second.start();
  onTestFinished(() => second.stop());
  await other.init(vendorToken(other, second));
  await other.run('sed -i /administrator:/d nethsm.conf');
  const [operator, web] = [other.as('operator'), await other.addWorkload('web', ['sign'])];
  other.write('tls.pem', second.addKey('tls', 'ES256').publicPem);
  await second.beginOutage('locked');
  await other.start();
  await eventually(async () => expect(await operator.json('tokens list')).toMatchObject([{ state: 'down' }]));
  await second.recover();
  await eventually(async () =>
    expect(await operator.json('tokens list')).toMatchObject([{ state: 'ready' }]),
  );

  await operator.run('keys import web/tls --purpose sign --algorithm ES256 --token a --label tls');
  const before = (await operator.json('tokens list'))[0].workerPid;
  expect((await operator.attempt('keys create web/new --purpose sign --algorithm ES256')).err).toMatch(
    /KEY_UNUSABLE|OPERATION_UNSUPPORTED/,
  );
  await web.run('sign web/tls tls.pem --der --out signature');
  await other.run('openssl dgst -sha256 -verify tls.pem -signature signature tls.pem');
  expect(await operator.json('tokens list')).toMatchObject([{ state: 'ready', workerPid: before }]);

  // Without an Administrator, only the login can notice this outage.
  await second.beginOutage('cut off from its database');
  await web.attempt('sign web/tls tls.pem --timeout 1');
  await eventually(async () =>
    expect((await operator.json('tokens list'))[0].advice).toContain('PIN is wrong'),
  );
  await second.recover();
  await eventually(() => web.run('sign web/tls tls.pem --der --out signature'));
});

it('a first start while the NetHSM cannot read its database needs no operator afterwards', async () => {
  const other = await Site.create();
  onTestFinished(() => other.remove());
  const second = new NetHsm();
  await second.start();
  onTestFinished(() => second.stop());
  await other.init(vendorToken(other, second));
  await second.beginOutage('cut off from its database');
  await other.start();
  const token = async () => (await other.as('operator').json('tokens list'))[0];
  await eventually(async () => expect((await token()).advice).toContain('PIN is wrong'));
  await second.recover();
  await eventually(async () => expect(await token()).toMatchObject({ state: 'ready', serial: 'ABCDEFGHIJ' }));
});

it('changes the NetHSM passphrase only after the token is drained, and never sends the old one afterwards', async () => {
  const operator = site().as('operator');
  site().editConfig((config) => {
    config.tokens[0].next_pin = { file: site().write('next.pin', 'the next passphrase') };
  });
  await site().restart();
  await expectRecovery();
  device.failedLogins = 0;
  const change = 'tokens change-pin a --others-hold --reason journey';
  expect((await operator.attempt(change)).err).toContain('first run `lastmile tokens drain a');
  const stranded = (await status()).soleKeys.length;
  await operator.run(`tokens drain a --wait --stranded ${stranded} --reason journey`);
  await operator.run(change);
  // The old worker left service before the change, so no checkpoint could be signed with the old passphrase.
  expect(site().broker!.output()).toMatch(/PIN change: changing.*token blocked.*PIN change: changed/s);
  await operator.run('tokens undrain a --reason journey');
  await expectRecovery();
  expect(device.failedLogins).toBe(0);
});

it('drains and undrains the NetHSM itself when one command changes the passphrase', async () => {
  const operator = site().as('operator');
  site().editConfig(({ tokens: [token] }) => {
    token.pin = token.next_pin;
    delete token.next_pin;
  });
  await operator.run('config reload');
  site().write('third.pin', 'the third passphrase\n');
  const change = 'tokens change-pin a --new-pin-file third.pin --others-hold --reason journey';
  const stranded = (await status()).soleKeys.length;
  expect((await operator.attempt(change)).err).toContain(`add --stranded ${stranded}`);
  await operator.run(`${change} --stranded ${stranded}`);
  await expectRecovery();
  await site().restart();
  await expectRecovery();
  expect([site().read('next.pin').toString(), device.failedLogins]).toEqual(['the third passphrase', 0]);
});

it('keeps the passphrase and returns to service if the NetHSM refuses the new one', async () => {
  const stranded = (await status()).soleKeys.length;
  site().editConfig(({ tokens: [token] }) => {
    token.next_pin = { file: site().write('short.pin', 'too short') };
  });
  const operator = site().as('operator');
  await operator.run('config reload');
  await operator.run(`tokens drain a --wait --stranded ${stranded} --reason journey`);
  const { err } = await operator.attempt('tokens change-pin a --others-hold --reason journey');
  expect(err).toContain('took one wrong login');
  await operator.run('tokens undrain a --reason journey');
  await expectRecovery();
});
