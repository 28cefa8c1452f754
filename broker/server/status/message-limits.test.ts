import { X509Certificate } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { issue, ROOT, SELF } from '../../../test/fakes/certificates/certificate-fixture.ts';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { messageLimitAlarms } from './message-limits.ts';

const LOG_KEY = 'lastmile/log';
let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['a']);
});
afterEach(() => fixture.close());

const limitMessages = () =>
  Object.assign(fixture.tokens[0]!, {
    settings: { profile: 'generic', overrides: { maxMessageBytes: 2019 } },
  });

it.each([
  ['Ed25519', [expect.stringMatching(/2019 bytes.*key status list.*--algorithm ES256/)]],
  ['ES256', []],
])(
  'warns about an %s log key only if the key status list can outgrow its token',
  async (algorithm, expected) => {
    await fixture.create(LOG_KEY, algorithm);
    expect(warningsOf(messageLimitAlarms(fixture, LOG_KEY, []))).toEqual([]);
    limitMessages();
    expect(warningsOf(messageLimitAlarms(fixture, undefined, []))).toEqual([]);
    expect(warningsOf(messageLimitAlarms(fixture, LOG_KEY, []))).toEqual(expected);
    if (algorithm === 'Ed25519')
      await expectAlarm('status-list-size-limited', messageLimitAlarms(fixture, LOG_KEY, []));
  },
);

it('warns about an Ed25519 issuer key only if it signs a CRL', async () => {
  const issuer = (await issue(typedSigner('Ed25519'), ROOT, SELF)).toString();
  const publicKey = new X509Certificate(issuer).publicKey.export({ type: 'spki', format: 'der' });
  const other = await fixture.create('app/k', 'Ed25519');
  const ca = { ...other, id: 'ca/root#1', objects: [{ ...other.objects[0]!, publicKey }] };
  const sources = { catalog: { all: () => [other, ca] }, keys: fixture.keys };
  limitMessages();
  expect(warningsOf(messageLimitAlarms(sources, undefined, [{ ...ROOT, issuer }]))).toEqual([]);
  expect(
    warningsOf(messageLimitAlarms(sources, undefined, [{ ...ROOT, issuer, crl: { validity: 3600 } }])),
  ).toEqual([expect.stringMatching(/ca\/root#1, and cannot sign the CRL/)]);
  await expectAlarm(
    'crl-size-limited',
    messageLimitAlarms(sources, undefined, [{ ...ROOT, issuer, crl: { validity: 3600 } }]),
  );
});
