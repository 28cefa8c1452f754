import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import {
  CertificateFixture,
  DAY,
  issue,
  NOW,
  ROOT,
  SELF,
} from '../../../test/fakes/certificates/certificate-fixture.ts';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import {
  checkNextIssuerKey,
  issuerAlarms,
  issuerKeyAlarms,
  issuerRemainingRatio,
  issuerValidityPeriods,
  issuerWarnings,
} from './issuer-validity.ts';
import { profileFindingsOf } from './profile-check.ts';

/** Tests advance warnings of issuer expiry, which name the file and the profile. */

let fixture: CertificateFixture;
const next = typedSigner('ES256');
beforeAll(async () => {
  fixture = await CertificateFixture.make();
});
afterAll(() => fixture.close());

const START = Math.floor(NOW / 1000) * 1000;
const days = (count: number): number => START + count * DAY * 1000;
const iso = (time: number): string => new Date(time).toISOString().replace('.000Z', 'Z');
/** Creates a certificate for the root key or `signer`, valid from day `from` to day `until`. */
const certificate = async (from: number, until: number, signer = fixture.root, cn = 'Example root') =>
  (
    await issue(
      signer,
      { ...ROOT, subject: { CN: cn }, validity: { max: (until - from) * DAY } },
      SELF,
      0,
      days(from),
    )
  ).toString();
const warnings = async (
  issuer: string | readonly Promise<string>[],
  at: number,
): Promise<readonly string[]> =>
  issuerWarnings(
    fixture.web({ issuer: typeof issuer === 'string' ? issuer : (await Promise.all(issuer)).join('') }),
    days(at),
  );

describe('issuer expiry in a certificate profile', () => {
  it("finds when each CA key's unbroken run of valid certificates ends, taking renewals and gaps into account", async () => {
    const pems = [certificate(0, 90), certificate(80, 200), certificate(300, 400), certificate(0, 30, next)];
    const profile = fixture.web({ issuer: (await Promise.all(pems)).join('') });
    const ends = (at: number) => issuerValidityPeriods(profile, days(at)).map(({ notAfter }) => notAfter);
    expect(ends(10)).toEqual([days(200), days(30)]);
    expect(ends(500)).toEqual([days(400), days(30)]);
    expect(ends(250), 'in the gap, none is valid').toEqual([days(200), days(30)]);
  });

  it('ends each alarm by the wait or the renewed certificate that it asks for', async () => {
    let issuer = await certificate(0, 90);
    let now = days(-1);
    const alarms = () => issuerAlarms(fixture.web({ issuer }), now);
    const renew = (from: number) => async () => {
      issuer += await certificate(from, from + 90);
    };
    await expectRemedy('profile-issuer-not-yet-valid', alarms, ({ remedy }) => {
      now = remedy[1].untilMs;
    });
    now = days(70);
    await expectRemedy('profile-issuer-expiring', alarms, renew(70));
    now = days(155);
    await expectRemedy('profile-issuer-about-to-expire', alarms, renew(155));
    now = days(300);
    await expectRemedy('profile-issuer-expired', alarms, renew(300));
    expect(alarms()).toEqual([]);
  });

  it("warns in the last third of the issuer's lifetime, and after expiry", async () => {
    const issuer = await certificate(0, 90);
    expect(await warnings(issuer, 59)).toEqual([]);
    const [soon] = await warnings(issuer, 61);
    expect(soon).toBe(
      `the certificate profile \`web\`: the issuer's certificate of CN=Example root expires at ${iso(days(90))}, in 29 days: then nothing can be issued, and requests for the default lifetime are refused from ${iso(days(89))}; edit \`certificateProfiles[web].issuer\` in the policy: add a renewed certificate`,
    );
    const [over] = await warnings(issuer, 91);
    expect(over).toContain(`expired at ${iso(days(90))}: nothing can be issued;`);
  });

  it("warns before and after the issuer's remaining life is below the default certificate lifetime", async () => {
    const profile = { ...fixture.web({ issuer: await certificate(0, 90) }), validity: { max: 60 * DAY } };
    expect(issuerWarnings(profile, days(19))).toEqual([]);
    expect(issuerWarnings(profile, days(21))).toEqual([
      expect.stringContaining(`refused from ${iso(days(30))}`),
    ]);
    expect(issuerWarnings(profile, days(31))).toEqual([
      expect.stringContaining('requests are already refused unless they ask for a shorter lifetime than 60d'),
    ]);
  });

  it('counts down to the first refused default request, unless a rotation has replaced the key', async () => {
    const profile = { ...fixture.web({ issuer: await certificate(0, 90) }), validity: { max: 60 * DAY } };
    const version = (number: number) => ({ name: 'ca/web', id: `ca/web#${number}` }) as KeyVersion;
    const ratio = (at: number, active = 1) =>
      issuerRemainingRatio(
        profile,
        { withPublicKey: () => [version(1)], find: () => version(active) },
        days(at),
      );
    expect(ratio(24)).toBeCloseTo(0.2);
    expect([ratio(30), ratio(91), ratio(30, 2)]).toEqual([0, 0, undefined]);
  });

  it('does not warn of expiry if a renewed CA certificate follows without a gap, in either file order', async () => {
    const [old, renewed] = [certificate(0, 90), certificate(80, 400)];
    for (const both of [
      [old, renewed],
      [renewed, old],
    ]) {
      expect(await warnings(both, 70)).toEqual([]);
      expect(await warnings(both, 91)).toEqual([]);
      expect(await warnings(both, 380)).toEqual([expect.stringContaining(iso(days(400)))]);
    }
    const late = [old, certificate(100, 400)];
    expect(await warnings(late, 80)).toEqual([expect.stringContaining(`expires at ${iso(days(90))}`)]);
    expect(await warnings(late, 95)).toEqual([
      expect.stringContaining(`is not valid before ${iso(days(100))}`),
    ]);
  });

  it('names the expired certificate if the issuer has several keys', async () => {
    const both = [certificate(0, 90), certificate(0, 400, next, 'Next')];
    expect(await warnings(both, 91)).toEqual([
      expect.stringMatching(/of CN=Example root expired at .*: nothing can be issued with its key;/),
    ]);
    expect(await warnings(both, 401)).toHaveLength(2);
  });

  it('never warns for a self-signed profile', () => {
    expect(issuerWarnings(ROOT, days(100_000))).toEqual([]);
  });

  it('warns that an issuer certificate is about to expire, and gives its policy file and line', async () => {
    const indented = (await certificate(0, 90)).replaceAll('\n', '\n      ').trimEnd();
    const policy = Buffer.from(`version: 1
certificateProfiles:
  - id: web
    issuer: |
      ${indented}
    names: {}
    validity: { max: 1d }
    keyUsage: [digitalSignature]
`);
    expect(await profileFindingsOf(policy, 'p.yaml', days(1))).toEqual({ issues: [], warnings: [] });
    expect(await profileFindingsOf(policy, 'p.yaml', days(89))).toMatchObject({
      issues: [],
      warnings: [{ file: 'p.yaml', line: 4, message: expect.stringContaining('`web`') }],
    });
  });
});

describe('an issuer with a key pair per token', () => {
  const several = (...signers: (typeof next)[]) => [
    { id: 'ca/workloads#1', publicKeys: signers.map(({ key }) => key.publicKey) },
  ];

  it("warns, naming the profile and key, if a token's key has no certificate", async () => {
    const third = typedSigner('ES256');
    const one = fixture.web({ issuer: fixture.rootPem });
    const [told] = warningsOf([
      await expectAlarm(
        'profile-issuer-key-uncertified',
        issuerKeyAlarms(one, several(fixture.root, next, third)),
      ),
    ]);
    expect(told).toBe(
      'the certificate profile `web`: ca/workloads#1 is a different key on each of its tokens, and the issuer has certificates for 1 of the 3: the other tokens cannot issue; print the keys: run `lastmile public-key ca/workloads --all`; edit `certificateProfiles[web].issuer` in the policy: add a certificate for each key',
    );
    const all = [fixture.rootPem, await certificate(0, 90, next), await certificate(0, 90, third)].join('');
    expect(issuerKeyAlarms(fixture.web({ issuer: all }), several(fixture.root, next, third))).toEqual([]);
    expect(issuerKeyAlarms(one, several(next, third))).toEqual([]);
    expect(issuerKeyAlarms(fixture.web({ issuer: 'self' }), several(next, third))).toEqual([]);
  });
});

it('allows a CA key to rotate only once the certificate profile has a certificate for the new key', async () => {
  const [first, second] = [fixture.root, next].map(({ key }) => key.publicKey) as [Uint8Array, Uint8Array];
  const following = { id: 'ca/workloads#2', publicKeys: [second] };
  const before = fixture.web({ issuer: fixture.rootPem });
  expect(checkNextIssuerKey([before], following, [first])).toBe(
    "the certificate profile `web` has no certificate for ca/workloads#2: `lastmile keys csr ca/workloads` writes the request for the parent CA; add the resulting certificate to the issuer's others (to replace a self-signed root, create a new key instead)",
  );
  const after = fixture.web({ issuer: `${fixture.rootPem}${await certificate(0, 90, next)}` });
  expect(checkNextIssuerKey([after], following, [first])).toBeUndefined();
  // A key that is not an issuer, and a self-signed profile.
  expect(checkNextIssuerKey([before], following, [typedSigner('ES256').key.publicKey])).toBeUndefined();
  expect(checkNextIssuerKey([fixture.web({ issuer: 'self' })], following, [first])).toBeUndefined();
});
