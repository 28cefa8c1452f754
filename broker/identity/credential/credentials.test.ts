import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AttestingFixture, type Party } from '../../../test/fakes/identity/attesting-fixture.ts';
import { API, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { ALICE, OPERATORS_POLICY } from '../../../test/fakes/key-use/operator-services.ts';
import { SealKey } from '../../client/proof/seal-key.ts';

const [ANN, BOB] = ['ann', 'bob'].map((name) => `spiffe://example.org/people/${name}`);
const rules = (own = '', theirs = '') =>
  policyOf(`${OPERATORS_POLICY}rules:
  - { id: app, workloads: ["${API}"], keys: [app/k], operations: [sign] ${own} }
  - { id: box, workloads: ["${API}"], keys: [app/box], operations: [generate-data-key, decrypt] }
  - { id: people, workloads: ["${ANN}", "${BOB}"], keys: [app/k], operations: [sign] ${theirs} }`);
const SIGN = { key: 'app/k', algorithm: 'ES256', message: Buffer.from('pay') };

let broker: AttestingFixture;
let job: Party;
let other: Party;

beforeEach(async () => {
  broker = new AttestingFixture(['one']).start();
  broker.policy = rules();
  await broker.create('app/k', 'ES256');
  [job, other] = [await broker.connect(), await broker.connect()];
});

afterEach(async () => {
  vi.useRealTimers();
  await broker.close();
});

const sign = async (party: Party, shown: Parameters<typeof broker.call>[3] = {}) =>
  (await broker.call(party, 'Sign', SIGN, shown)).reason;
const attestFor = (party: Party, subject?: string) =>
  broker.attest(party, [broker.mint()], subject === undefined ? {} : { subjectToken: broker.mint(subject) });
async function freeze(subject: unknown): Promise<void> {
  const operator = await broker.connect({ spiffeId: ALICE });
  const { reason } = await broker.call(operator, 'Freeze', { kind: 'credential', subject, reason: 'INC-1' });
  expect(reason).toBe('OK');
}

it('a credential freeze covers earlier and later renewals and survives a restart', async () => {
  await sign(job, await attestFor(job));
  const renewed = await attestFor(job);
  await freeze(broker.log.uses.at(-1)?.credential);
  expect(await sign(job, renewed)).toBe('CREDENTIAL_FROZEN');
  broker.start();
  for (const subject of [undefined, ANN])
    expect((await attestFor(job, subject)).reason).toBe('CREDENTIAL_FROZEN');
  expect(await sign(other, await attestFor(other))).toBe('OK');
});

it("freezing a workload's credential for acting on behalf of one user does not stop it from acting for another", async () => {
  await freeze((await attestFor(job, ANN)).identity.credentialSha256);
  expect((await attestFor(job, ANN)).reason).toBe('CREDENTIAL_FROZEN');
  expect(await sign(job, await attestFor(job, BOB))).toBe('OK');
});

it('a `bind_to_key` credential works on any connection, but only for requests signed with its key', async () => {
  broker.policy = rules(', proof: required');
  const { credential } = await broker.attest(job, [broker.mint()], { bindToKey: true });
  expect([
    await sign(other, { credential }),
    await sign(other, { credential, provenWith: other.key }),
    await sign(other, { credential, provenWith: job.key }),
  ]).toEqual(['PROOF_MISSING', 'PROOF_INVALID', 'OK']);
  expect(broker.log.uses).toMatchObject([{ subject: API, proof: true }]);
});

it.each([
  [', proof: required', '', 'required'],
  ['', ', proof: required', 'required'],
  [', evidence: { bearer: false }', '', undefined],
])(
  'a policy denial has `proof: required` in its metadata only if a rule requires signed requests (case %#)',
  async (own, theirs, proof) => {
    broker.policy = rules(own, theirs);
    const { reason, metadata } = await broker.call(job, 'Sign', SIGN, await attestFor(job, ANN));
    expect([reason, metadata?.['proof']]).toEqual(['POLICY_DENIED', proof]);
  },
);

it("a gateway cannot get a plaintext by replaying the client's request without its signature", async () => {
  await broker.create('app/box', 'A256GCM');
  const { credential } = await attestFor(job);
  const { wrapped } = await broker.call(job, 'GenerateDataKey', { key: 'app/box' }, { credential });
  const request = { key: 'app/box', ciphertext: wrapped, requestId: randomBytes(16) };
  const ask = (shown: object) => broker.call(job, 'Decrypt', request, { credential, ...shown });
  const sealed = async (key = new SealKey()) =>
    key.open((await ask({ provenWith: job.key, seal: key.jwk })).sealedPlaintext);
  const first = await sealed();
  expect(await ask({})).toMatchObject({ reason: 'POLICY_DENIED', metadata: { proof: 'required' } });
  expect(await sealed()).toEqual(first);
});

it('returns the audit receipt of a key use on behalf of a user only to a caller acting for the same user', async () => {
  await sign(job, await attestFor(job, ANN));
  const receipt = async (subject?: string) =>
    (await broker.call(other, 'GetReceipt', { leafIndex: 0 }, await attestFor(other, subject))).reason;
  expect([await receipt(BOB), await receipt(), await receipt(ANN)]).toEqual([
    'POLICY_DENIED',
    'POLICY_DENIED',
    'OK',
  ]);
});

it('moving a bearer token to a new client key revokes the old credential, even one issued before `rebind` allowed such moves', async () => {
  const keptBytes = randomBytes(16);
  await broker.attest(job, [broker.mint(API, { keptBytes })]);
  const token = broker.mint(API, { keptBytes, rebind: { podUid: 'pod-1', maxPerHour: 2 } });
  const [former, latter] = [await broker.attest(job, [token]), await broker.attest(other, [token])];
  expect([await sign(job, former), await sign(other, latter)]).toEqual(['CREDENTIAL_REVOKED', 'OK']);
});

it('disconnects a client with a self-signed certificate if its credential expires and it does not renew it', async () => {
  const start = Date.now();
  for (const party of [job, other]) await attestFor(party);
  broker.told.length = 0;
  vi.setSystemTime(start + 3_600_000);
  await broker.call(other, 'GetChallenge');
  await attestFor(job);
  vi.setSystemTime(start + 3_661_000);
  for (const party of [job, other]) await broker.call(party, 'GetChallenge');
  expect(broker.told.filter((one) => one.startsWith('close'))).toEqual([`close ${other.connection}`]);
});

it('freezing an X.509-SVID by the fingerprint of its ECDSA-malleated copy also freezes the credential issued for it', async () => {
  const svid = await broker.connect({ spiffeId: API });
  const got = await broker.attest(svid, []);
  await freeze(svid.connected.identity?.credential.aliases?.[0]);
  expect(await sign(svid, got)).toBe('CREDENTIAL_FROZEN');
});

it('a credential that a fast clock issued expires when the clock is corrected', async () => {
  const shown = await attestFor(job);
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() - 3_600_000 });
  expect(await sign(job, shown)).toBe('CREDENTIAL_EXPIRED');
});
