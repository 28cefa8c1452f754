import { expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { NetHsm } from './devices/nethsm.ts';
import { YubiHsm } from './devices/yubihsm.ts';
import { Site, spiffeId } from './harness/site.ts';
import { tokenOptions, vendorToken } from './harness/tokens.ts';

it.each([
  ['Yubico', new YubiHsm(), ['ES256', 'PS256']],
  ['Nitrokey', new NetHsm(), ['ES256']],
])(
  'signs with %s’s PKCS#11 module using only the generic HSM profile and the settings that `lastmile doctor` suggests',
  async (_, device, algorithms) => {
    const site = await Site.create();
    onTestFinished(() => site.remove().finally(() => device.stop()));
    await device.start();
    const token = { ...vendorToken(site, device), profile: 'generic' };
    const doctor = `lastmile doctor --profile generic --sessions 2 ${tokenOptions(token)}`;
    const { objectCount } = device;
    const advice = await site.run(doctor);
    expect(device.objectCount).toBe(objectCount);

    const init = /^lastmile init .*/m.exec(advice)![0].replace('SPIFFE-ID', spiffeId('operator'));
    const steps = await site.run(`${init} --pin-file ${token.pin.file} --directory advised --data data`);
    const { tokens } = parse(site.read('advised/lastmile.yaml').toString());
    expect(tokens).toEqual([{ ...parse(advice.split('For lastmile.yaml:')[1]!).tokens[0], name: 'a' }]);
    await site.init(token);
    site.editConfig((config) => Object.assign(config, { tokens }));
    const [operator, workload] = [site.as('operator'), await site.addWorkload('first', ['sign'])];
    await site.start();

    await operator.run(/keys create lastmile\/log .*(?= --instance)/.exec(steps)![0]);
    site.write('message', 'a message');
    for (const algorithm of algorithms) {
      const longestName = `first/${algorithm.toLowerCase()}`.padEnd(128, 'x');
      await operator.run(`keys create ${longestName} --purpose sign --algorithm ${algorithm}`);
      expect(await workload.run(`sign ${longestName} message --encoding hex`)).toMatch(/^[0-9a-f]{128}/);
    }
    await site.stop();

    site.write('wrong.pin', `${device.pin}x`);
    expect((await site.attempt(`${doctor} --pin-file wrong.pin`)).err).toContain('login failed');
    expect(device.failedLogins).toBe(1);
  },
);
