import { afterEach, beforeEach, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { logEvidenceOf } from '../../../../test/fakes/audit/log-evidence.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  POLICY,
  policyOf,
} from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import { scheduleClock } from '../../../../test/fakes/key-use/schedule-clock.ts';
import { OwnHistory } from '../../../audit/history/own-history.ts';
import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { checkDataLoss } from '../../../keys/destruction/data-loss.ts';
import { Destructions } from '../../../keys/destruction/destructions.ts';
import { KeyLifecycle } from '../../../keys/lifecycle/key-lifecycle.ts';
import { asPort } from '../../../state/sqlite/port.ts';
import { AcceptedReadRows } from '../../../state/tables/accepted-read-rows.ts';
import { DestructionRows } from '../../../state/tables/destruction-rows.ts';

const WITH_PEOPLE = `
approvers:
  - { id: bob, spiffeId: none, keys: [{ method: sshsig, publicKey: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJl3dIeudNqd0DPMRD6OIh65tjkxFNOtwGcWB2gCgPhk" }] }
groups: { owners: [bob] }
lifecycle:
  - { id: destroying, methods: [Admin.DestroyKeyVersion], quorum: { approvals: 1, of: owners, within: 15m } }
`;
const BOX = 'app/box';
let fixture: KeyUseFixture;
let logged: AuditLogFixture;
let reader: LogReader;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  logged = new AuditLogFixture();
});
afterEach(async () => {
  await logged.close();
  await fixture.close();
});

const admin = (method: string, request: object): Promise<object> =>
  callAdmin(operatorServicesOf(fixture, { reader }), method, request);

/** Creates a key, encrypts `count` messages with it, then switches to the operator policy. */
async function encrypted(key: string, algorithm: string, count: number, more = []): Promise<void> {
  fixture.policy = policyOf(POLICY);
  await fixture.create(key, algorithm);
  for (let i = 0; i < count; i++)
    await fixture.keyUse.encryption.encrypt(callerOf(), callFor(), {
      key,
      version: 0,
      algorithm: '',
      plaintext: Buffer.from('a secret'),
      associatedData: new Uint8Array(),
    });
  const log = await logged.open();
  for (const entry of [...more, ...fixture.log.uses]) await log.append(entry);
  reader = log.reader;
  fixture.policy = policyOf(OPERATORS_POLICY);
}

async function deactivated(more = {}) {
  await fixture.catalog.changeStates([fixture.catalog.find(BOX, 1)!], 'deactivated');
  const { catalog, keys, freezes, encryptions, log: audit, store } = fixture;
  const destructions = await Destructions.open({
    ...{ catalog, keys, freezes, encryptions, audit, reader },
    ...logEvidenceOf({ catalog, reader }),
    lifecycle: new KeyLifecycle(catalog, keys),
    store: asPort(new DestructionRows(store)),
    acceptedReads: asPort(new AcceptedReadRows(store)),
    terms: () => undefined,
    clock: scheduleClock(Date.now),
    log: () => undefined,
  });
  const ask = (method: string, request: object): Promise<object> =>
    callAdmin(operatorServicesOf(fixture, { reader, destructions, ...more }), method, request);
  return { ask, destructions };
}

it('GetOutstanding counts the ciphertexts of a key version and audits the call', async () => {
  await encrypted(BOX, 'A256GCM', 3);
  expect(await admin('GetOutstanding', { key: BOX, version: 1 })).toEqual({
    total: 3,
    uncountedMembers: [],
    readGaps: [],
    workloads: [{ workload: API, ciphertexts: 3, lastAt: expect.stringMatching(/^2026-/) }],
    unseen: '',
    historyIncomplete: false,
    exposedDataKeys: 0,
  });
  expect(fixture.log.of('method')).toMatchObject([
    { operation: 'Admin.GetOutstanding', detail: { key: BOX, version: 1 } },
  ]);
  for (const version of [0, 2])
    expect(await failureOf(admin('GetOutstanding', { key: BOX, version }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
});

it.each([
  ['2000-01-01T00:00:00.000Z', 'created', ''],
  ['2000-01-01T00:00:00.000Z', 'adopted', expect.stringContaining('pruned')],
  ['9000-01-01T00:00:00.000Z', 'created', expect.stringContaining('pruned')],
])(
  'GetOutstanding says whether rewraps from a compromised version may be missing, in a log kept since %s, if the next version was %s',
  async (retainedSince, provenance, unseen) => {
    await encrypted(BOX, 'A256GCM', 1);
    const version = { ...fixture.catalog.find(BOX, 1), compromisedAt: '2026-01-01T00:00:00.000Z' };
    const catalog = {
      find: () => version,
      versions: () => [version, { ...version, version: 2, provenance }],
    };
    const queries = reader.queries({});
    const page = async (...asked) => ({
      ...(await queries.page(...asked)),
      start: { prunedBefore: 1, retainedSince },
    });
    const pruned = {
      queries: () => queries,
      queryPage: reader.queryPage.bind(reader),
      history: new OwnHistory({ origin: '', queries: () => ({ ...queries, page }) }),
    };
    const services = operatorServicesOf(fixture, { reader: pruned, catalog });
    expect(await callAdmin(services, 'GetOutstanding', { key: BOX, version: 1 })).toMatchObject({ unseen });
  },
);

it('DestroyKeyVersion checks that no ciphertext would be lost, requires approval, and schedules a destruction that can be cancelled', async () => {
  await encrypted(BOX, 'A256GCM', 3);
  const { ask, destructions } = await deactivated();
  const asked = { key: BOX, version: 1, reason: 'test data' };
  expect(await failureOf(ask('DestroyKeyVersion', { key: BOX, version: 1 }))).toMatchObject({
    reason: 'REQUEST_INVALID',
  });
  // Preconditions are checked before approval is requested.
  fixture.policy = policyOf(`${OPERATORS_POLICY}${WITH_PEOPLE}`);
  expect(await failureOf(ask('DestroyKeyVersion', asked))).toMatchObject({
    reason: 'CONFLICT',
    performed: 'no',
    message: expect.stringContaining('3 ciphertexts would be lost'),
  });
  expect(await failureOf(ask('DestroyKeyVersion', { ...asked, abandon: 3 }))).toMatchObject({
    reason: 'BUSY',
    message: 'approvals cannot be looked up now',
  });
  expect(fixture.catalog.find(BOX, 1)?.state).toBe('deactivated');
  fixture.policy = policyOf(OPERATORS_POLICY);
  expect(await ask('DestroyKeyVersion', { ...asked, abandon: 3 })).toMatchObject({
    version: { state: 'destroy-scheduled', destroyAt: expect.stringMatching(/^20/) },
    unseen: '',
  });
  expect(fixture.log.of('method').at(-1)).toMatchObject({
    operation: 'Admin.DestroyKeyVersion',
    key: BOX,
    performed: 'yes',
    detail: { abandon: 3, why: 'test data', settings: { state: 'destroy-scheduled' } },
  });
  expect(await ask('ResumeKeyVersion', asked)).toMatchObject({
    version: { state: 'deactivated', destroyAt: '' },
  });
  await destructions.close();
});

it('GetOutstanding is incomplete for an RSA key, because holders of its public key can encrypt', async () => {
  await encrypted('app/sealed', 'RSA-OAEP-256', 1);
  expect(await admin('GetOutstanding', { key: 'app/sealed', version: 1 })).toMatchObject({
    total: 1,
    unseen: 'anyone with the public key of app/sealed can encrypt without the broker',
    historyIncomplete: true,
  });
});

it.each(['log.restore', 'log.history'])(
  'GetOutstanding reports that its count is incomplete after %s',
  async (operation) => {
    logged.clock.jump(Date.now() + 86_400_000 - logged.clock.now());
    await encrypted(BOX, 'A256GCM', 0, [{ kind: 'log', operation, subject: 'lastmile', decision: 'allow' }]);
    expect(await admin('GetOutstanding', { key: BOX, version: 1 })).toMatchObject({
      total: 0,
      historyIncomplete: true,
    });
  },
);

it('counts a shared data key after its rewrap, and destroys its version only if the key is abandoned', async () => {
  await fixture.create(BOX, 'A256GCM');
  const { encryption } = fixture.keyUse;
  const named = { key: BOX, version: 0, associatedData: new Uint8Array() };
  const made = await encryption.generateDataKey(callerOf(), callFor(), { ...named, length: 0, shared: true });
  expect(made.cacheable).toBe(true);
  await encryption.reEncrypt(callerOf(), callFor(), { ...named, ciphertext: made.wrapped, discard: true });
  const log = await logged.open();
  for (const entry of fixture.log.uses) await log.append(entry);
  reader = log.reader;
  fixture.policy = policyOf(OPERATORS_POLICY);
  const reason = expect.stringContaining('shared data key');
  expect(await admin('GetOutstanding', { key: BOX, version: 1 })).toMatchObject({ total: 1, unseen: reason });
  const check = (abandoned) =>
    checkDataLoss(
      fixture.catalog.find(BOX, 1),
      { abandoned },
      { reader, ...logEvidenceOf({ reader, catalog: fixture.catalog }) },
      new AbortController().signal,
    );
  expect(await failureOf(check(0))).toMatchObject({ reason: 'CONFLICT', message: reason });
  await check(1);
});

it('DestroyKeyVersion needs `despite_gaps` after a restore, and has approvers sign the overrides and the gap', async () => {
  logged.clock.jump(Date.now() + 86_400_000 - logged.clock.now());
  const detail = { predecessor: { origin: 'example.org/old' } };
  await encrypted(BOX, 'A256GCM', 0, [
    { kind: 'log', operation: 'log.restore', subject: 'lastmile', decision: 'allow', detail },
  ]);
  const take = async ({ content }) => {
    throw new Failure('APPROVAL_REQUIRED', content.text);
  };
  const { ask, destructions } = await deactivated({ approvals: () => ({ take }) });
  const asked = { key: BOX, version: 1, reason: 'test data' };
  await expect(ask('DestroyKeyVersion', asked)).rejects.toThrow(/was restored.*--despite-gaps/);
  const overrides = { despiteGaps: true, despiteReads: true };
  fixture.policy = policyOf(`${OPERATORS_POLICY}${WITH_PEOPLE}`);
  const { message } = await failureOf(ask('DestroyKeyVersion', { ...asked, ...overrides }));
  const gap = expect.stringContaining(`${reader.origin} before 20`);
  expect(JSON.parse(message)).toMatchObject({ ...overrides, without: [gap] });
  fixture.policy = policyOf(OPERATORS_POLICY);
  expect(await ask('DestroyKeyVersion', { ...asked, ...overrides })).toMatchObject({
    unseen: expect.stringContaining('was restored'),
  });
  expect(fixture.log.of('method').at(-1).detail).toMatchObject({ ...overrides, without: gap });
  expect(destructions.list()).toMatchObject([{ without: [gap], despiteReads: true }]);
  await destructions.close();
});

it('DestroyKeyVersion has approvers sign the last read, so that a later one needs a new approval', async () => {
  logged.clock.jump(Date.now() + 30_000 - logged.clock.now());
  await fixture.create(BOX, 'RSA-OAEP-256');
  const log = await logged.open();
  reader = log.reader;
  const take = ({ content }) => Promise.reject(new Failure('APPROVAL_REQUIRED', content.text));
  const { ask, destructions } = await deactivated({ approvals: () => ({ take }) });
  fixture.policy = policyOf(`${OPERATORS_POLICY}${WITH_PEOPLE}`);
  const asked = { key: BOX, version: 1, reason: 'test data', despiteGaps: true };
  for (const workload of ['first', 'second']) {
    const read = draftOf(workload, { key: BOX, version: 1, operation: 'decrypt', performed: 'yes' });
    const { leafIndex } = await log.append(read);
    await expect(ask('DestroyKeyVersion', asked)).rejects.toThrow(`${workload} read it`);
    const { message } = await failureOf(ask('DestroyKeyVersion', { ...asked, acceptReads: true }));
    expect(JSON.parse(message)).toMatchObject({
      acceptReads: true,
      without: ['uses outside the broker'],
      reads: [expect.stringMatching(`${workload} at .*${leafIndex}@`)],
    });
  }
  await destructions.close();
});
