// @module-tag slow
// @module-tag starts-first

import { expect, it, onTestFinished } from 'vitest';
import { NEWER_OPENSC, SmartCardHsm } from './devices/smartcard-hsm.ts';
import { firstHour, RSA } from './first-hour.ts';
import { eventually, Site } from './harness/site.ts';
import { tokenOptions, vendorToken } from './harness/tokens.ts';

const { site } = firstHour(
  new SmartCardHsm(),
  {
    creates: ['ES256', 'ES384', 'ES512', ...RSA],
    imports: ['ES256', 'ES384', 'RS256', 'PS256', 'RSA-OAEP-256'],
  },
  { usr: NEWER_OPENSC, listsKeysOnce: true },
);

it('`audit posture` finds no second purpose in the flags that OpenSC adds', async () => {
  const { out } = await site().as('operator').attempt('audit posture');
  expect(out).toContain('first/old-es256');
  expect(out).not.toContain('can also use it');
});

// Only Debian 12 has this version.
it.runIf(NEWER_OPENSC)('OpenSC 0.23 serves only imported keys, as `doctor` predicts', async () => {
  const old = await Site.create();
  onTestFinished(() => old.remove());
  const card = new SmartCardHsm();
  await card.start();
  onTestFinished(() => card.stop());
  const token = vendorToken(old, card);
  await old.init(token);
  await card.addKey('log', 'ES256');
  await card.addKey('data', 'RSA-OAEP-256');
  const doctor = `lastmile doctor ${tokenOptions(token)} --sessions 1 --measure 1`;
  const creating = await old.attempt(doctor);
  expect(creating.code, creating.out).toBe(1);
  expect(creating.out).toContain('OpenSC before 0.24');
  const { verdict } = JSON.parse(await old.run(`${doctor} --key-label log --key-label data --json`));
  expect(verdict).toMatchObject({ result: 'usable', keys: 'existing' });
  expect(verdict.algorithms).toEqual([
    { algorithm: 'ES256', works: true },
    { algorithm: 'RSA-OAEP-256', works: true },
  ]);

  const operator = old.as('operator');
  const web = await old.addWorkload('web', ['encrypt', 'decrypt']);
  await old.start();
  await eventually(async () =>
    expect(await operator.json('tokens list')).toMatchObject([{ state: 'ready' }]),
  );

  const log = 'lastmile/log --purpose sign --algorithm ES256';
  expect((await operator.attempt(`keys create ${log}`)).err).toMatch(
    /OpenSC before 0\.24.*pkcs11-tool and import it/,
  );
  expect(card.objectCount).toBe(2);
  await operator.run(`keys import ${log} --token a --label log`);
  await operator.run(
    'keys import web/data --purpose encrypt --algorithm RSA-OAEP-256 --token a --label data',
  );
  old.write('message', 'hello');
  await web.run('encrypt web/data message > sealed');
  await old.restart();
  expect(await eventually(() => web.run('decrypt web/data sealed'))).toBe('hello');
});
