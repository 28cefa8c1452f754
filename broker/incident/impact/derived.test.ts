// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { containmentOf } from '../../evidence/impact/containment.ts';
import { nextSteps } from '../../evidence/impact/next-steps.ts';
import { mergeFacts } from './assessment.ts';
import { assessImpact } from './impact.ts';
import type { SuspectKind } from './report.ts';

const id = (name: string) => `spiffe://example.org/${name}`;
let fixtures: AuditLogFixture[];
let a: Sequencer;
let b: Sequencer;
const now = () => fixtures[0]!.clock.now();

beforeEach(async () => {
  fixtures = [new AuditLogFixture(), new AuditLogFixture()];
  a = await fixtures[0]!.open();
  b = await fixtures[1]!.open();
});
afterEach(() => Promise.all(fixtures.map((fixture) => fixture.close())));

const call = (log: Sequencer, who: string, credential: string, credentialKey?: string, more = {}) =>
  log.append(
    draftOf(who, {
      kind: 'method',
      operation: 'Admin.CreateKey',
      performed: 'yes',
      credential,
      credentialKey,
      ...more,
    }),
  );
const operate = (more: object) => call(a, 'operator', 'op', 'opKey', more);
const freeze = (what: string, whom: string, kind = 'freeze', role: object = { isAdministrator: false }) =>
  operate({ kind, detail: { what, whom, ...role } });

async function impact(kind: SuspectKind, name: string, second = b.reader.queries(), more = {}) {
  const logs = [
    { origin: 'a', log: a.reader.queries() },
    { origin: 'b', log: second },
  ];
  const assessed = await assessImpact(logs, { suspects: [{ kind, name }], limit: 50, ...more }, now());
  const reports = assessed.map(({ report }) => report);
  return {
    credentials: reports.map(({ credentials }) => credentials.listed.map((one) => one.credential).sort()),
    gaps: reports.flatMap(({ gaps }) => gaps),
    containment: String(containmentOf(mergeFacts(assessed, 50)).containment),
    steps: nextSteps(mergeFacts(assessed, 50)).join('\n'),
  };
}

describe('a leaked key', () => {
  beforeEach(async () => {
    await call(a, 'api', 'first', 'k');
    await call(a, 'api', 'replaced', 'other');
  });

  it.each(['first', 'k'])('is followed from %s across certificates, names and logs', async (name) => {
    await call(b, 'api', 'renewed', 'k');
    await call(b, 'web', 'renamed', 'k');
    expect(await impact('credential', name)).toMatchObject({
      credentials: [['first'], ['renamed', 'renewed']],
      gaps: [],
    });
  });

  it("leaves a gap until the key of each of the workload's credentials is known", async () => {
    await call(b, 'api', 'old');
    expect((await impact('credential', 'first')).gaps.map(String)).toEqual([
      expect.stringContaining('cannot be attributed'),
    ]);
    await call(a, 'api', 'old', 'k');
    expect(await impact('credential', 'first')).toMatchObject({
      credentials: [['first', 'old'], ['old']],
      gaps: [],
    });
  });

  it('is contained only while the key is frozen', async () => {
    await freeze('credential', 'first');
    const open = await impact('credential', 'first');
    expect(open.containment).toContain('still works');
    expect(open.steps).toContain('freeze credential first k ');
    await freeze('credential', 'first/key/k');
    expect((await impact('credential', 'first')).containment).toBe('Contained at the broker.');
    await freeze('credential', 'first', 'unfreeze');
    expect((await impact('credential', 'k')).containment).toContain('Not contained');
  });

  it('is not contained while it is unknown', async () => {
    await call(a, 'web', 'old');
    await freeze('credential', 'old');
    expect((await impact('credential', 'old')).containment).toContain('still works');
  });

  it("is not contained by a freeze of an administrator's name", async () => {
    await freeze('workload', id('api'));
    expect((await impact('workload', id('api'))).containment).toBe('Contained at the broker.');
    await call(b, 'api', 'first', 'k', { rule: 'administrators' });
    expect((await impact('workload', id('api'))).containment).toContain('still works');
  });
});

it("advises freezing a subject's token, but not the key of the workload that acted for it", async () => {
  const onBehalfOf = { subject: id('anna'), evidence: { kind: 'oidc', digest: 'token' } };
  await call(a, 'api', 'acting', 'k', { kind: 'attestation', attested: { evidence: [], onBehalfOf } });
  await call(a, 'api', 'own', 'k');
  await freeze('subject', id('anna'));
  expect((await impact('subject', id('anna'))).steps.match(/freeze credential.*--/g)).toEqual([
    'freeze credential token --',
  ]);
  expect((await impact('credential', 'token')).credentials).toEqual([['acting'], []]);
});

describe('a derived login', () => {
  const logIn = (hasOrigin: boolean) =>
    call(a, 'login/u1', 'attested', 'k', {
      kind: 'key-use',
      operation: 'sign-certificate',
      version: 1,
      attested: { evidence: [{ kind: 'oidc', issuer: 'sso', sub: 'u1', digest: 'token' }] },
      inputs: { typed: { facts: { uri: [id('sso/u1')], publicKey: { sha256: 'loginKey' } } } },
      detail: {
        hasOrigin,
        certificate: { serial: '4a', authorityKeyId: 'ca', notBefore: now() - 1000, notAfter: now() + 1000 },
      },
    });

  it.each([
    ['issuer', 'sso'],
    ['workload', id('login/u1')],
    ['credential', 'attested'],
    ['credential', 'token'],
  ] as const)('is traced from %s %s to its administration at another broker', async (kind, name) => {
    await logIn(false);
    await call(b, 'sso/u1', 'login', 'loginKey');
    await call(b, 'sso/u1', 'unkeyed');
    await call(b, 'sso/u1', 'unrelated', 'other');
    expect((await impact(kind, name)).credentials).toEqual([['attested'], ['login', 'unkeyed']]);
  });

  it('is traced by its origin if the log lacks its issuance', async () => {
    const origin = [{ kind: 'requester', issuer: '@origin', sub: id('login/u1'), digest: 'attested' }];
    await call(b, 'sso/u1', 'login', 'loginKey', { attested: { evidence: [], origin } });
    expect(await impact('workload', id('login/u1'))).toMatchObject({
      credentials: [[], ['login']],
      gaps: [],
    });
  });

  it.each([
    ['issuer', 'sso'],
    ['credential', 'token'],
  ] as const)('ends with its %s', async (kind, name) => {
    await logIn(true);
    await freeze(kind, name);
    expect((await impact(kind, name)).containment).toMatch(/^Contained/);
  });

  it.each([
    [
      'revoked',
      () =>
        operate({
          operation: 'Admin.RevokeCertificates',
          detail: { revocation: { serials: { ca: ['4a'] } } },
        }),
    ],
    ['frozen by name', () => freeze('workload', id('sso/u1'))],
    ['expired', () => fixtures[0]!.clock.advance(2000)],
  ])('without an origin works until it is %s', async (_how, end) => {
    await logIn(false);
    await freeze('issuer', 'sso');
    const open = await impact('issuer', 'sso');
    expect(open.containment).toContain('a derived login still works');
    expect(open.steps).toContain('certificates revoke --serial 4a');
    await end();
    expect((await impact('issuer', 'sso')).containment).toMatch(/^Contained/);
  });
});

describe('containment', () => {
  const DAY = 86_400_000;
  const ofApi = (more = {}) => impact('workload', id('api'), undefined, more);
  const issue = (who: string, serial: string, facts: object, more = {}) =>
    call(a, who, who, `${who}Key`, {
      kind: 'key-use',
      operation: 'sign-certificate',
      version: 1,
      inputs: { typed: { facts } },
      detail: {
        certificate: {
          serial,
          name: 'CN=x',
          authorityKeyId: 'ca',
          notBefore: now(),
          notAfter: now() + 90 * DAY,
        },
      },
      ...more,
    });
  const login = (name: string) => ({ uri: [id(name)], publicKey: { sha256: `${name}Key` } });
  const revoke = (serial: string) =>
    operate({ operation: 'Admin.RevokeCertificates', detail: { revocation: { serials: { ca: [serial] } } } });
  async function muchLater() {
    for (const { clock } of fixtures) await clock.advance(40 * DAY);
    await call(b, 'other', 'other');
    return { since: new Date(now() - DAY).toJSON() };
  }

  it('needs the revocation of a subordinate CA, and of the logins that were obtained under it', async () => {
    await issue('api', '01', { ca: true, publicKey: { sha256: 'subKey' } });
    await issue('api', '03', { ca: true, possession: 'self' });
    await issue('forged', '02', login('anna'), { authorities: ['subKey', 'root'] });
    await call(b, 'anna', 'anna', 'annaKey');
    await freeze('workload', id('api'));
    await freeze('credential', 'subKey');
    const open = await ofApi();
    expect(open.credentials).toEqual([['api', 'forged'], ['anna']]);
    expect(open.containment).toContain('a subordinate CA');
    expect(open.steps).toContain('revoke --serial 01');
    await revoke('01');
    expect((await ofApi()).containment).toBe('Not contained: a derived login still works.');
    await revoke('02');
    expect((await ofApi()).containment).toMatch(/^Contained/);
  });

  it('counts a valid login of any age, or says that it was not searched for', async () => {
    await issue('api', '01', login('anna'));
    await issue('api', '02', {});
    const window = await muchLater();
    await freeze('workload', id('api'));
    expect((await ofApi(window)).containment).toContain('a derived login still works');
    expect(await ofApi({ ...window, examine: 1 })).toMatchObject({
      gaps: [],
      containment: expect.stringMatching(/does not show.*--examine/),
    });
  });

  it('is unknown if pruned entries may hold a login', async () => {
    await call(a, 'api', 'first', 'k');
    const pruned = { prunedBefore: 1, start: { prunedBefore: 1, retainedSince: new Date(now()).toJSON() } };
    const window = await muchLater();
    await freeze('workload', id('api'));
    const whole = b.reader.queries();
    const log: LogQueries = {
      page: async (...request) => ({ ...(await whole.page(...request)), ...pruned }),
      count: async (...request) => ({ ...(await whole.count(...request)), ...pruned }),
    };
    expect((await impact('workload', id('api'), log, window)).containment).toContain('may still be valid');
  });

  it.each([
    [{ isAdministrator: true }, /^Not contained/],
    [{}, /does not show.*administrator/],
  ])('needs the key of an idle workload whose freeze records %o', async (role, expected) => {
    await call(a, 'api', 'first', 'k');
    const window = await muchLater();
    await freeze('workload', id('api'), 'freeze', role);
    const open = await ofApi(window);
    expect(open.containment).toMatch(expected);
    expect(open.steps).toContain('freeze credential first k ');
    await freeze('credential', 'k');
    expect((await ofApi(window)).containment).toMatch(/^Contained/);
  });

  it("is unknown while an administrator's key is", async () => {
    await call(a, 'api', 'old');
    await freeze('workload', id('api'), 'freeze', { isAdministrator: true });
    await freeze('credential', 'old');
    expect((await ofApi()).containment).toContain('is not in the log');
  });

  it("needs more than a frozen name for a login with an administrator's ID", async () => {
    await issue('api', '01', login('root'));
    await freeze('workload', id('api'));
    await freeze('workload', id('root'), 'freeze', { isAdministrator: true });
    expect((await ofApi()).containment).toContain('a derived login still works');
  });
});
