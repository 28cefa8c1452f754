// @module-tag slow
// @module-tag starts-first

import { expect, it } from 'vitest';
import { YubiHsm } from './devices/yubihsm.ts';
import { CURVES, firstHour, HMAC, RSA } from './first-hour.ts';
import { eventually } from './harness/site.ts';

const device = new YubiHsm();
const algorithms = [...CURVES, ...RSA, ...HMAC];
const { site, token, status, expectRecovery, expectUndisturbed } = firstHour(device, {
  creates: algorithms,
  imports: algorithms,
});

it('imports an HMAC key that shares its CKA_ID with a signing key, after the fix that the error suggests', async () => {
  device.addKey('signing', 'ES256', 0x0100);
  device.addKey('webhook', 'HS256', 0x0100);
  const operator = site().as('operator');
  await operator.run('keys import first/signing --purpose sign --algorithm ES256 --token a --label signing');
  const command = 'keys import first/webhook --purpose mac --algorithm HS256 --token a --label webhook';
  expect((await operator.attempt(command)).err).toMatch(/shares CKA_ID 0100 .* `pkcs11-tool --set-id`/);
  await site().run(
    `YUBIHSM_PKCS11_CONF=yubihsm.conf pkcs11-tool --module ${token().module} --login --pin ${device.pin} --type secrkey --id 0100 --set-id 010001`,
  );
  await site().restart();
  await operator.run(command);
  await site().as('first').run('mac first/webhook message');
  await site().as('first').run('sign first/signing message');
});

it('signs a 2019-byte message on firmware 2.2, and rejects a longer one with an error that states the limit', async () => {
  await site().stop();
  device.firmware = [2, 2, 0];
  await site().start();
  await expectRecovery();
  const workload = site().as('first');
  site().write('longest', Buffer.alloc(2019));
  site().write('too-long', Buffer.alloc(2020));
  await expectUndisturbed(async () => {
    for (const command of ['sign first/old-ed25519', 'mac first/old-hs512']) {
      await workload.run(`${command} longest > result`);
      expect((await workload.attempt(`${command} too-long`)).err).toMatch(
        /OPERATION_UNSUPPORTED.*at most 2019/,
      );
    }
    await workload.run('mac first/old-hs512 longest --verify result');
  });
});

it('blocks firmware 2.2.0 if 2.4 is required, and accepts 2.4.0', async () => {
  await site().stop();
  site().editConfig((config) => {
    config.tokens[0].require = { firmware: '>=2.4' };
  });
  await site().start();
  await eventually(async () =>
    expect(await status()).toMatchObject({ state: 'blocked', advice: expect.stringContaining('firmware') }),
  );
  device.firmware = [2, 4, 0];
  await site().as('operator').run('tokens unblock a --reason journey');
  await expectRecovery();
});
