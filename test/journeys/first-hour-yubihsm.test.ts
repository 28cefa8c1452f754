import { expect, it } from 'vitest';
import { YubiHsm } from './devices/yubihsm.ts';
import { CURVES, firstHour, HMAC, RSA } from './first-hour.ts';
import { eventually } from './harness/site.ts';

const device = new YubiHsm();
const algorithms = [...CURVES, ...RSA, ...HMAC];
const { site, status, expectRecovery, expectUndisturbed } = firstHour(device, {
  creates: algorithms,
  imports: algorithms,
});

it('accepts the longest message of the vendor page on old firmware, and names the limit beyond it', async () => {
  await site().stop();
  device.firmware = [2, 2, 0];
  await site().start();
  await expectRecovery();
  const workload = site().as('first');
  site().write('longest', Buffer.alloc(2019));
  site().write('too-long', Buffer.alloc(2020));
  await expectUndisturbed(async () => {
    for (const command of ['sign first/ed25519', 'mac first/hs512']) {
      await workload.run(`${command} longest > result`);
      expect((await workload.attempt(`${command} too-long`)).err).toMatch(
        /OPERATION_UNSUPPORTED.*at most 2019/,
      );
    }
    await workload.run('mac first/hs512 longest --verify result');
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
