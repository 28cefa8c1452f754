import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { API } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';

const KEY = 'app/jwt';
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

let broker: RotatingFixture;
beforeEach(async () => {
  broker = new RotatingFixture();
  await broker.keys.create(KEY, 'ES256');
  await broker.start();
});
afterEach(() => broker.close());

const rotate = (more: object = {}) =>
  broker.admin('RotateKey', { key: KEY, reason: 'old', overlapSeconds: 0, ...more });
const mint = (livesMs: number, more: object = {}) =>
  broker.used(KEY, { operation: 'sign-jwt', inputs: { expires: Date.now() + livesMs }, ...more });
const terms = (yaml: string) => broker.policyIs(`keys: [{ id: k, keys: [${KEY}], ${yaml} }]`);

it.each([
  ['ES256', '{ spread: true }', 2],
  ['A256GCM', '{ spread: true }', 2],
  ['Ed25519', '{ spread: true }', 1],
  ['ES256', '{ spread: false }', 1],
  ['ES256', '{}', 1],
])('rotates an %s key on one token under `rotation: %s` to %i tokens', async (algorithm, rotation, count) => {
  const key = 'app/single';
  await broker.keys.create(key, algorithm, { tokens: [broker.keys.tokens[0]!.name] });
  broker.policyIs(`keys: [{ id: k, keys: [${key}], rotation: ${rotation} }]`);
  await rotate({ key });
  expect(broker.keys.catalog.versions(key).map(({ objects }) => objects.length)).toEqual([1, count]);
});

describe('the previous version', () => {
  it('stays active until its last JWT expires, including later ones and across a restart', async () => {
    mint(HOUR);
    mint(MINUTE);
    expect(await rotate()).toMatchObject({
      rotation: {
        step: 'deactivate',
        dueAt: '2030-01-07T13:00:00.000Z',
        problem: '',
        awaited: expect.stringContaining('version 1'),
      },
    });
    mint(2 * HOUR, { version: 1 });
    await broker.start();
    await broker.pass(2 * HOUR - MINUTE);
    expect(broker.states(KEY)).toEqual(['active', 'active']);
    await broker.pass(MINUTE);
    expect([broker.states(KEY), broker.rotating.rotations.list()]).toEqual([['deactivated', 'active'], []]);
  });

  it('names a workload whose pinned JWTs keep postponing the last expiry', async () => {
    mint(MINUTE);
    await rotate();
    await broker.pass(50_000);
    mint(HOUR, { version: 1, inputs: { expires: Date.now() + HOUR, pinned: 1 } });
    broker.keys.consumers.used(API, {}, KEY, 1, true);
    await broker.pass(15_000);
    expect(broker.rotating.rotations.of(KEY).problem).toContain(`version 1 still signs for ${API}`);
    await broker.pass(MINUTE);
    expect(broker.rotating.rotations.of(KEY)).toMatchObject({ step: 'deactivate', problem: '' });
  });

  it('stays active after a key rotation if it has signed anything that, unlike a JWT, has no expiry time', async () => {
    mint(MINUTE);
    broker.used(KEY);
    await rotate();
    await broker.pass(HOUR);
    expect([broker.states(KEY), broker.rotating.rotations.list()]).toEqual([['active', 'active'], []]);
  });

  it.each([{}, { keepSeconds: 0 }])(
    'stays active until the last certificate it issued expires, and signed CSRs or CRLs do not extend that: %j',
    async (keep) => {
      mint(HOUR, { operation: 'sign-certificate' });
      for (const operation of ['sign-csr', 'sign-crl']) broker.used(KEY, { operation });
      await rotate(keep);
      await broker.pass(HOUR - MINUTE);
      expect(broker.states(KEY)).toEqual(['active', 'active']);
      await broker.pass(MINUTE);
      expect(broker.states(KEY)).toEqual(['deactivated', 'active']);
    },
  );

  it('a key can rotate again while its previous version awaits deactivation, and each old version keeps its own deactivation time', async () => {
    for (const lives of [2 * HOUR, HOUR]) {
      mint(lives);
      await rotate();
    }
    await broker.pass(HOUR);
    expect(broker.states(KEY)).toEqual(['active', 'deactivated', 'active']);
    await broker.pass(HOUR);
    expect(broker.states(KEY)).toEqual(['deactivated', 'deactivated', 'active']);
  });

  it('if a second rotation starts before the first has deactivated its old version, both old versions are eventually deactivated', async () => {
    await rotate({ keepSeconds: 3600 });
    await rotate();
    await broker.pass(HOUR);
    expect(broker.states(KEY)).toEqual(['deactivated', 'deactivated', 'active']);
  });
});

it('delays activating a new key version until cached copies of the JWKS expire, even if their `maxAge` was shortened since', async () => {
  terms('publish: { as: app, maxAge: 1h }');
  await broker.pass(5 * HOUR);
  terms('publish: { as: app, maxAge: 10s }');
  await broker.start();
  await rotate({ overlapSeconds: 10 });
  await broker.pass(HOUR - MINUTE);
  expect(broker.inUse(KEY)).toBe(1);
  await broker.pass(MINUTE);
  expect(broker.inUse(KEY)).toBe(2);
});

describe('a secp256k1 key', () => {
  const WALLET = 'app/wallet';
  const DAY = 24 * HOUR;
  const schedule = (keys: string, more = '') =>
    broker.policyIs(
      `keys: [{ id: k, keys: [${keys}], rotation: { every: 2d, overlap: 1s, keep: 1s } }]${more}`,
    );
  beforeEach(() => broker.keys.create(WALLET, 'ES256K'));

  it('is not rotated by a schedule that matches it by a wildcard', async () => {
    schedule('"app/*"');
    await broker.pass(2 * DAY + HOUR);
    expect([broker.states(KEY), broker.states(WALLET)]).toEqual([['deactivated', 'active'], ['active']]);
    expect(broker.rotating.rotations.scheduleOf(WALLET)).toMatchObject({ every: '', dueAt: '' });
  });

  it('is rotated by a schedule that names it, and its old version stays active after `keep`', async () => {
    schedule(WALLET);
    await broker.pass(2 * DAY + HOUR);
    expect([broker.states(WALLET), broker.rotating.rotations.list()]).toEqual([['active', 'active'], []]);
  });

  it('rotates like any other key if it signs only JWTs', async () => {
    const rule = `{ id: jwt, workloads: ["${API}"], keys: [${WALLET}], operations: [sign-jwt] }`;
    schedule('"app/*"', `\nrules: [${rule}]`);
    broker.used(WALLET, { operation: 'sign-jwt', inputs: { expires: Date.now() + HOUR } });
    await broker.pass(2 * DAY + HOUR);
    expect(broker.states(WALLET)).toEqual(['deactivated', 'active']);
  });
});

describe('policy-triggered rotation', () => {
  it('rotates once on reaching `afterUses`, not counting decryptions', async () => {
    terms('rotation: { afterUses: 2, overlap: 1s }');
    broker.used(KEY);
    broker.used(KEY, { operation: 'decrypt' });
    await broker.pass(MINUTE);
    expect(broker.states(KEY)).toEqual(['active']);
    broker.used(KEY);
    for (let minute = 0; minute < 4; minute++) await broker.pass(MINUTE);
    expect(broker.states(KEY)).toEqual(['active', 'active']);
  });

  it('restricts automatic rotation, but not manual rotation, to the configured windows', async () => {
    terms(
      'rotation: { afterUses: 1, overlap: 90m, windows: [{ from: "13:00", to: "14:00", zone: UTC }, { from: "16:00", to: "17:00", zone: UTC }] }',
    );
    broker.used(KEY);
    await broker.pass(59 * MINUTE);
    expect(broker.states(KEY)).toEqual(['active']);
    await broker.pass(2 * MINUTE);
    await broker.pass(178 * MINUTE);
    expect(broker.rotating.rotations.list()).toMatchObject([
      { step: 'activate', problem: '', awaited: expect.stringContaining('16:00-17:00 UTC') },
    ]);
    await broker.pass(2 * MINUTE);
    expect(broker.inUse(KEY)).toBe(2);
    await broker.pass(2 * HOUR);
    await rotate();
    expect(broker.inUse(KEY)).toBe(3);
  });
});

it("generates a compromised key's replacement ahead of queued rotations", async () => {
  const others = ['a', 'b', 'c', 'd'];
  for (const key of others) await broker.keys.create(key, 'ES256');
  broker.keys.tokens[1]!.setState('down');
  for (const key of others) await rotate({ key });
  broker.keys.tokens[1]!.setState('ready');
  const held = broker.keys.token.hold('generate-replicated');
  await broker.pass(20_000);
  const given = broker.admin('CompromiseKeyVersion', { key: 'd', version: 1, reason: 'stolen' });
  await broker.pass(0);
  held.release();
  await given;
  await broker.pass(0);
  const made = broker.entries.filter(
    ({ operation, performed }) => operation === 'Admin.PrepareKeyVersion' && performed === 'yes',
  );
  expect(made.map(({ key }) => key)).toEqual(['a', 'd', 'b', 'c']);
});

describe('a compromised version', () => {
  const compromise = () => broker.admin('CompromiseKeyVersion', { key: KEY, version: 1, reason: 'stolen' });

  it('is disabled before the next version is generated, and the key is marked as awaiting that version until it exists', async () => {
    const held = broker.keys.token.hold('generate-replicated');
    const given = compromise();
    await held.reached;
    const meanwhile = [broker.states(KEY), broker.keys.catalog.isNextAwaited(KEY)];
    held.release();
    expect(await given).toMatchObject({ active: 2 });
    expect([meanwhile, broker.keys.catalog.isNextAwaited(KEY)]).toEqual([[['compromised'], true], false]);
  });

  it("is not replaced while one of the key's tokens is frozen, until an operator prepares a new version on the other token", async () => {
    await broker.admin('Freeze', { kind: 'token', subject: 'two', reason: 'stolen' });
    expect(await compromise()).toMatchObject({ active: 0 });
    expect(broker.rotating.rotations.of(KEY)?.problem).toContain('token two is frozen');
    await broker.admin('PrepareKeyVersion', { key: KEY, tokens: ['one'], reason: 'stolen' });
    await broker.pass(MINUTE);
    expect(broker.keys.catalog.find(KEY, 0)).toMatchObject({ version: 2, madeWith: 1 });
  });
});

it('does not automatically activate an imported version that requires approval', async () => {
  broker.policyIs(`
approvers:
  - id: anna
    spiffeId: none
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { security: [anna] }
lifecycle: [{ id: guarded, methods: [Admin.ActivateKeyVersion], quorum: { approvals: 1, of: security, within: 1d } }]
keys: [{ id: k, keys: [${KEY}], rotation: { afterUses: 1, overlap: 1s } }]
`);
  const ckaId = 'ab'.repeat(16);
  await broker.keys.token.administration.generate({
    ...broker.keys.catalog.find(KEY, 1)!,
    ckaId,
    label: 'mine',
  });
  await broker.admin('ImportKey', { key: KEY, algorithms: ['ES256'], token: 'one', ckaId, next: true });
  broker.used(KEY);
  for (let minute = 0; minute < 2; minute++) await broker.pass(MINUTE);
  expect([broker.inUse(KEY), broker.rotating.rotations.of(KEY)?.problem]).toEqual([
    1,
    expect.stringContaining('was imported'),
  ]);
  await expectAlarm('rotation-needs-approval', rotationAlarms(broker.rotating.rotations, Date.now()));
});
