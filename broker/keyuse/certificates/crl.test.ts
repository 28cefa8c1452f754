// @module-tag heavy

import { afterAll, afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { formatEntry } from '../../../test/fakes/audit/entry-text.ts';
import { IssuingFixture, issuingPolicy } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { ParentCa, webProfile } from '../../../test/fakes/certificates/parent-ca.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  OTHER,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { parseEntry } from '../../audit/entry/entry-format.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { profileFindingsOf } from '../../server/policy/profile-check.ts';
import { CertificateReplay } from '../../server/recovery/certificates.ts';
import { StateDifferences } from '../../server/recovery/differences.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
import { CertificateRows } from '../../state/tables/certificate-rows.ts';
import { CrlRows } from '../../state/tables/crl-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';

const HOUR = 3_600_000;
const FREEZE = { kind: 'key', subject: 'ca', reason: 'incident', by: 'alice', since: '' } as const;
const parent = await ParentCa.make();
let ca: IssuingFixture;
beforeEach(() => {
  ca = new IssuingFixture();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await ca.close();
});
afterAll(() => parent[Symbol.dispose]());

const number = (): number => ca.certificates.crls()[0]!.number;
const alarms = () => ca.certificates.alarms();
const warnings = (): string => warningsOf(alarms()).join('\n');

it.each(['ES256', 'RS256', 'PS256', 'Ed25519'])(
  'OpenSSL rejects only the revoked certificate: %s',
  async (algorithm) => {
    await ca.start(parent, algorithm);
    const [lost, kept] = [await ca.issue(), await ca.issue()];
    const before = number();
    expect(await ca.verdict(lost)).toBe('good');
    await ca.revoke({ serials: [lost.serialNumber], reasonCode: 'keyCompromise' });
    expect([await ca.verdict(lost), await ca.verdict(kept)]).toEqual(['revoked', 'good']);
    const text = await ca.crlText(lost);
    expect(text).toContain('verify OK');
    expect(text).toMatch(
      new RegExp(`Version 2.*Authority Key Identifier.*${lost.serialNumber}.*Key Compromise`, 's'),
    );
    const printed = Number(/CRL Number: *\n\s*(\d+)/.exec(text)?.[1]);
    expect(printed).toBeGreaterThan(before);
    expect(ca.log.uses.filter(({ detail }) => detail?.['number'] === printed)[0]).toMatchObject({
      operation: 'sign-crl',
      detail: { revoked: 1 },
    });
  },
);

it('rejects a policy with invalid `crl` settings, or whose issuer certificate lacks cRLSign', async () => {
  const issuer = await parent.certifyKey(
    (await ca.create('ca', 'ES256')).objects[0]!.publicKey,
    'keyCertSign',
  );
  const profile = webProfile(issuer, 'http://pki.example.org');
  const issues = async (of: object) =>
    (await profileFindingsOf(Buffer.from(issuingPolicy(of)), 'policy.yaml', Date.now())).issues;
  expect(await issues(profile)).toMatchObject([
    { message: expect.stringContaining('does not allow cRLSign') },
  ]);
  expect(await issues({ ...profile, crl: undefined })).toEqual([]);
  expect(() => policyOf(issuingPolicy({ ...profile, issuer: 'self' }))).toThrow('self-signed');
  expect(() => policyOf(issuingPolicy({ ...profile, crl: { validity: '31d' } }))).toThrow('1m to 30d');
  expect(() => policyOf(issuingPolicy({ ...profile, crl: { baseUrl: 'http://a/' } }))).toThrow('slash');
});

describe('a CA key that has signed a CRL, but no certificate', () => {
  it('signs no raw bytes once its rule and profile are gone', async () => {
    await ca.start(parent);
    ca.policy = policyOf(
      `version: 1\nrules: [{ id: raw, workloads: ["${API}"], keys: ["**"], operations: [sign] }]`,
    );
    const content = { kind: 'message', bytes: Buffer.from('a forged CRL') } as const;
    const request = { key: 'ca', version: 0, algorithm: 'ES256', content, der: false };
    expect(await failureOf(ca.keyUse.signing.sign(callerOf(), callFor(), request))).toMatchObject({
      reason: 'POLICY_DENIED',
    });
  });

  it('has its CRL served even if its mark cannot be stored', async () => {
    vi.spyOn(BearerRows.prototype, 'put').mockImplementation(() => {
      throw new Error('disk I/O error');
    });
    await ca.start(parent);
    expect(ca.certificates.crls()).toMatchObject([{ isServed: true }]);
  });
});

describe('revocation and CRLs of an issuing CA key', () => {
  let leaf: Awaited<ReturnType<IssuingFixture['issue']>>;
  const revokeLeaf = () => ca.revoke({ certificates: [leaf.raw] });
  beforeEach(async () => {
    leaf = await (await ca.start(parent)).issue();
  });

  it('reissues the CRL at half its validity, and lists a certificate until after it expires', async () => {
    await revokeLeaf();
    const before = number();
    await ca.pass(11 * HOUR);
    expect(number()).toBe(before);
    ca.clock.jump(HOUR);
    await vi.waitUntil(() => number() > before, 20_000);
    await ca.pass(40 * 24 * HOUR);
    expect(await ca.crlText(leaf)).toContain(leaf.serialNumber);
    await ca.pass(Date.parse('2050-06-01') - ca.clock.now());
    expect(await ca.crlText(leaf)).toMatch(/Next Update: Jun +2 00:00:00 2050.*No Revoked/s);
  });

  it('forgets no certificate and drops no CRL entry during unseen time', async () => {
    await ca.issue();
    await revokeLeaf();
    ca.unseenMs = 400 * 24 * HOUR;
    await ca.pass(ca.unseenMs);
    ca.clock.advance(2000);
    await ca.pass(13 * HOUR);
    expect(await ca.crlText(leaf)).toContain(leaf.serialNumber);
    expect(await ca.certificates.store.count({ liveAt: 0 })).toBe(2);
  });

  it("serves one CRL per CA key version, with a new version's CRL available by the time it issues a certificate", async () => {
    await ca.certify(await ca.administration.prepareNext('ca', []));
    await ca.pass(0);
    expect([ca.certificates.crls().map(({ isServed }) => isServed), warnings()]).toEqual([[true, false], '']);
    await ca.bring(2, 'active');
    const next = await ca.issue();
    expect(await ca.verdict(next)).toBe('good');
    await ca.revoke({ selection: { key: 'ca', version: 1 } });
    expect([await ca.verdict(leaf), await ca.verdict(next)]).toEqual(['revoked', 'good']);
    // Both versions share an issuer name, so either CRL could be substituted for the other.
    expect(await ca.crlText(next)).toContain(leaf.serialNumber);
  });

  it.each([
    ['frozen', () => ca.freezes.put(FREEZE), () => ca.freezes.lift(ca.freezes.get('key', 'ca')!)],
    ['suspended', () => ca.bring(1, 'suspended'), () => ca.bring(1, 'active')],
  ])(
    'while the CA key is %s, the broker warns and serves the last CRL, then publishes pending revocations once it can sign',
    async (why, stop, resume) => {
      await stop();
      expect(await revokeLeaf()).toMatchObject({
        revoked: 1,
        crls: [{ problem: expect.stringContaining(why) }],
      });
      await ca.restart();
      expect([await ca.verdict(leaf), warnings()]).toEqual([
        'good',
        expect.stringContaining('lacks later revocations'),
      ]);
      const [command] = commandsOf(await expectAlarm('crl-unsigned', alarms()));
      expect(command.slice(0, 3).join(' ')).toBe(why === 'frozen' ? 'unfreeze key ca' : 'keys resume ca@1');
      await resume();
      await ca.pass(0);
      expect([await ca.verdict(leaf), warnings()]).toEqual(['revoked', '']);
    },
  );

  it('reports a failing certificate store until it works again', async () => {
    const failing = vi.spyOn(ca.certificates.keys, 'of').mockRejectedValue(new Error('EIO'));
    await ca.pass(0);
    await expectRemedy('certificate-store-failing', alarms, async () => {
      failing.mockRestore();
      await ca.pass(0);
    });
  });

  it('retries CRL signing with a delay after token failures', async () => {
    for (const token of ca.tokens) token.fault = () => ({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    await revokeLeaf();
    for (const token of ca.tokens) token.fault = () => undefined;
    await ca.pass(8000);
    expect(warnings()).toContain('cannot sign a CRL');
    await ca.pass(2000);
    expect([await ca.crlText(leaf), warnings()]).toEqual([expect.stringContaining(leaf.serialNumber), '']);
  });

  it.each([
    ['it is destroy-scheduled', () => ca.bring(1, 'destroy-scheduled')],
    ['no profile', () => Object.assign(ca, { policy: policyOf('version: 1') })],
  ])(
    'if the CRL cannot be renewed, serves the last one until it expires, and warns until the issued certificates expire: %s',
    async (why, end) => {
      await end();
      await ca.pass(23 * HOUR);
      expect([await ca.verdict(leaf), warnings()]).toEqual(['good', expect.stringContaining(why)]);
      await ca.pass(HOUR);
      expect([await ca.verdict(leaf), warnings()]).toEqual([
        '404',
        expect.stringContaining('none is served'),
      ]);
      await expectRemedy('crl-missing', alarms, ({ remedy }) =>
        ca.pass(remedy.at(-1).untilMs - ca.clock.now()),
      );
      expect(warnings()).toBe('');
    },
  );

  it.each(['suspended', 'deactivated'] as const)(
    'a %s version with an active successor signs CRLs until its certificates expire',
    async (state) => {
      await ca.administration.prepareNext('ca', []);
      await ca.bring(2, 'active');
      await ca.bring(1, state);
      await revokeLeaf();
      expect(await ca.verdict(leaf)).toBe('revoked');
      await ca.pass(25 * HOUR);
      expect([await ca.crlText(leaf), warnings()]).toEqual([expect.stringContaining(leaf.serialNumber), '']);
      await ca.pass(30 * 24 * HOUR);
      expect([await ca.verdict(leaf), warnings()]).toEqual(['404', '']);
    },
  );

  it('a deactivated version that is suspended still signs CRLs', async () => {
    await ca.administration.prepareNext('ca', []);
    await ca.bring(2, 'active');
    await ca.bring(1, 'deactivated');
    await ca.catalog.restrict(ca.catalog.find('ca', 1), 'suspended');
    await revokeLeaf();
    expect([await ca.verdict(leaf), warnings()]).toEqual(['revoked', '']);
  });

  it("stops serving the CRL of a compromised CA key version, and warns until that version's certificates are revoked", async () => {
    await ca.bring(1, 'compromised');
    await ca.pass(0);
    expect([await ca.verdict(leaf), warnings()]).toEqual([
      '404',
      expect.stringContaining('revoke --issuer ca@1'),
    ]);
    await expectAlarm('crl-issuer-compromised', alarms());
    await ca.revoke({ selection: { key: 'ca', version: 1 }, reasonCode: 'cACompromise' });
    expect([await ca.verdict(leaf), warnings()]).toEqual(['404', '']);
  });

  it('revokes all 12,001 certificates of a workload page by page, and sends the large CRL to the gateway in chunks', async () => {
    const innocent = await ca.issue(callerOf(OTHER));
    await ca.issueMany(12_000);
    const request = { selection: { workload: API }, reasonCode: 'privilegeWithdrawn' };
    expect([
      (await ca.revoke({ ...request, dryRun: true })).revoked,
      ca.certificates.crls()[0]!.revoked,
    ]).toEqual([200, 0]);
    let page = await ca.revoke(request);
    while (page.continueBefore !== 0) page = await ca.revoke({ ...request, before: page.continueBefore });
    expect(page.crls).toMatchObject([{ revoked: 12_001, isServed: true, problem: '' }]);
    expect(ca.updates.some((update) => update.kind === 'crl' && !update.isLast)).toBe(true);
    expect([await ca.verdict(leaf), await ca.verdict(innocent)]).toEqual(['revoked', 'good']);
    expect((await ca.revoke(request)).revoked).toBe(0);
  });

  it.each([
    {},
    { selection: { since: '2020-01-01T00:00:00Z' } },
    { selection: { workload: 'spiffe://example.org/*' } },
    { selection: { key: 'ca', version: 2 } },
    { selection: { workload: API, version: 1 } },
    { selection: { key: 'ca' }, serials: ['01'] },
    { selection: { key: 'ca' }, reasonCode: 'certificateHold' },
    { selection: { key: 'ca' }, reason: '' },
    { serials: ['xyz'] },
    { certificates: [Uint8Array.of(1)] },
  ])('rejects the revocation request %j', async (request) => {
    expect((await failureOf(ca.revoke(request))).reason).toBe('REQUEST_INVALID');
    expect(await ca.certificates.store.count({ liveAt: 0, isRevoked: true })).toBe(0);
  });

  it("revokes an unrecorded certificate from its file, if the issuer's key signed it", async () => {
    await ca.restart(new StateStore(':memory:'));
    const forged = leaf.raw.map((byte, i) => (i === leaf.raw.length - 1 ? byte ^ 1 : byte));
    for (const request of [{ serials: [leaf.serialNumber] }, { certificates: [forged] }])
      expect(await ca.revoke(request)).toMatchObject({
        revoked: 0,
        unknown: [leaf.serialNumber.toLowerCase()],
      });
    await revokeLeaf();
    expect(await ca.verdict(leaf)).toBe('revoked');
  });

  it.each([-48, 1])(
    'keeps a forged certificate on the CRL although the revoked genuine one with the same serial expires in %d h',
    async (hours) => {
      await revokeLeaf();
      // The row now represents the genuine certificate, and `leaf` a forgery by an attacker with the PIN.
      ca.store.sql('UPDATE certificate SET not_after = ?').run(Math.floor(ca.clock.now()) + hours * HOUR);
      const counts = [(await revokeLeaf()).revoked, (await revokeLeaf()).revoked];
      for (const _ of [1, 2]) await ca.pass(72 * HOUR);
      expect([await ca.crlText(leaf), counts]).toEqual([expect.stringContaining(leaf.serialNumber), [1, 0]]);
    },
  );

  it('withholds a certificate that it cannot record', async () => {
    vi.spyOn(CertificateRows.prototype, 'add').mockImplementationOnce(() => {
      throw new Error('the disk is full');
    });
    expect(await failureOf(ca.issue())).toMatchObject({ reason: 'BUSY', performed: 'yes' });
    expect(await ca.verdict(await ca.issue())).toBe('good');
  });

  it('reissues the CRL after a restore, with a higher number than any in the old log', async () => {
    await revokeLeaf();
    const restores = new RestoreRows(ca.store);
    const numberFloor = Date.now() * 1000;
    restores.leaveLog();
    restores.put({ origin: 'new', predecessor: 'old', at: '', numberFloor, sums: '{}' });
    await ca.restart(ca.store);
    await ca.pass(0);
    expect([await ca.verdict(leaf), number() > numberFloor]).toEqual(['revoked', true]);
  });

  it('recovers certificates and revocations from the audit log, and serves no stale CRL', async () => {
    const older = new StateStore(':memory:');
    new CrlRows(older).put(new CrlRows(ca.store).all()[0]!);
    const other = await ca.issue(callerOf(OTHER));
    await ca.revoke({ selection: { key: 'ca' }, dryRun: true });
    await revokeLeaf();
    const before = number();
    const replay = new CertificateReplay(new CertificateRows(older), new CrlRows(older));
    const place = { time: new Date().toISOString(), salt: '', seq: 0, prev: '' };
    for (const [i, draft] of ca.log.entries.entries())
      replay.replayEntry(parseEntry(Buffer.from(formatEntry(draft, { ...place, leaf: i }))));
    const differences = new StateDifferences();
    replay.settle(differences);
    expect(warningsOf(differences.alarms())[0]).toContain(
      '2 issued certificates, a revocation of a certificate',
    );
    await ca.bring(1, 'suspended');
    await ca.restart(older);
    expect(await ca.verdict(leaf)).toBe('404');
    await ca.bring(1, 'active');
    await ca.pass(0);
    expect([await ca.verdict(leaf), await ca.verdict(other), number() > before]).toEqual([
      'revoked',
      'good',
      true,
    ]);
    expect((await ca.revoke({ selection: { workload: OTHER } })).revoked).toBe(1);
  });
});
