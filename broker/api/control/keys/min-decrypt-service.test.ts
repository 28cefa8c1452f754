import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { awkward } from '../../../../test/fakes/cluster/awkward-store.ts';
import {
  API,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  policyOf,
} from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import type { KeyState } from '../../../keys/key-state.ts';
import { MinDecryptVersions } from '../../../keys/lifecycle/min-decrypt-versions.ts';
import { RestrictionWrites } from '../../../state/restriction-writes.ts';
import { asPort } from '../../../state/sqlite/port.ts';
import { MinDecryptRows } from '../../../state/tables/min-decrypt-rows.ts';
import { describeRecovery } from './theft-recovery.ts';

const key = KEYS.encrypt;
const BELOW = {
  reason: 'KEY_UNUSABLE',
  performed: 'no',
  message: expect.stringContaining('min_decrypt_version, 2'),
};
let fixture: KeyUseFixture;
/** Their ciphertexts were encrypted with version 1. */
let uses: Awaited<ReturnType<typeof everyUse>>;
let policy: string;

const bring = (version: number, state: KeyState) =>
  fixture.catalog.changeStates([fixture.catalog.find(key, version)!], state);
const admin = (method: string, request: object) =>
  callAdmin(operatorServicesOf(fixture, { policy: () => policyOf(policy) }), method, {
    key,
    reason: 'x',
    ...request,
  });
const raise = (version: number) => admin('RaiseMinDecryptVersion', { version });
const lower = (version: number) => admin('LowerMinDecryptVersion', { version });

beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  policy = OPERATORS_POLICY;
  uses = await everyUse(fixture);
  await fixture.administration.prepareNext(key, []);
  await bring(2, 'active');
  await bring(1, 'deactivated');
});
afterEach(() => fixture.close());

it("refuses to decrypt with a key version below the key's minimum decryption version until an operator lowers that minimum", async () => {
  expect(await raise(2)).toMatchObject({ previous: 1, versionsBelow: [1] });
  expect(fixture.log.of('method').at(-1)).toMatchObject({
    key,
    performed: 'yes',
    detail: { minDecryptVersion: 2 },
  });
  for (const operation of ['decrypt', 're-encrypt'] as const) {
    expect(await failureOf(uses[operation]())).toMatchObject(BELOW);
    expect(await admin('ExplainPolicy', { workload: API, operation, version: 1 })).toMatchObject({
      refusals: [{ reason: BELOW.reason, text: BELOW.message }],
    });
  }
  expect(await uses.encrypt()).toMatchObject({ version: 2 });
  expect(await admin('GetKey', {})).toMatchObject({
    versions: [{ minDecryptVersion: 2 }, { minDecryptVersion: 2 }],
  });
  await lower(1);
  expect(await uses.decrypt()).toMatchObject({ version: 1 });
});

it('advises lowering the minimum only if no thief may know the data keys below it', async () => {
  await raise(2);
  expect((await failureOf(uses.decrypt())).message).toContain('--lower');
  await admin('CompromiseKeyVersion', { version: 2, stillDecrypt: true });
  const { message } = await failureOf(uses.decrypt());
  expect(message).toContain('may have forged');
  expect(message).not.toContain('--lower');
});

it('raising the minimum decryption version also rejects queued decryptions and in-flight re-encryptions', async () => {
  const held = fixture.token.hold('decrypt');
  const opened = failureOf(uses['re-encrypt']());
  const first = Promise.allSettled(Array.from({ length: 20 }, () => uses.decrypt()));
  await held.reached;
  const waiting = failureOf(uses.decrypt());
  await raise(2);
  held.release();
  expect(await waiting).toMatchObject(BELOW);
  expect(await opened).toMatchObject({ ...BELOW, performed: 'yes' });
  await first;
});

it("refuses to encrypt with a reactivated key version that is older than the key's minimum decryption version", async () => {
  await raise(2);
  await bring(1, 'active');
  await bring(2, 'deactivated');
  for (const use of ['encrypt', 'data-key'] as const)
    expect(await failureOf(uses[use]())).toMatchObject(BELOW);
});

it("refuses to raise a key's minimum decryption version to a version that does not exist, or above an active version", async () => {
  for (const asked of [
    { version: 0 },
    { version: 3 },
    { version: 1, key: KEYS.sign },
    { version: 2, reason: '' },
  ])
    expect(await failureOf(admin('RaiseMinDecryptVersion', asked))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  await fixture.administration.prepareNext(key, []);
  expect((await failureOf(raise(3))).message).toContain(`keys deactivate ${key}@2`);
  expect(await failureOf(lower(2))).toMatchObject({ reason: 'CONFLICT' });
  expect(fixture.minDecrypt.of(key)).toBe(1);
});

it('lowers the oldest key version allowed to decrypt only through LowerMinDecryptVersion with the required approval', async () => {
  policy += `
approvers:
  - { id: bob, spiffeId: none, keys: [{ method: sshsig, publicKey: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJl3dIeudNqd0DPMRD6OIh65tjkxFNOtwGcWB2gCgPhk" }] }
groups: { owners: [bob] }
lifecycle:
  - { id: old-data, methods: [Admin.LowerMinDecryptVersion], quorum: { approvals: 1, of: owners, within: 15m } }
`;
  await fixture.administration.prepareNext(key, []);
  await bring(2, 'deactivated');
  // Both calls read a minimum of 1. The second must not lower it.
  expect(await Promise.allSettled([raise(3), raise(2)])).toMatchObject([
    { status: 'fulfilled' },
    { reason: { reason: 'CONFLICT' } },
  ]);
  expect((await failureOf(lower(1))).message).toBe('approvals cannot be looked up now');
  expect((await failureOf(raise(1))).message).toContain('--lower');
  expect(fixture.minDecrypt.of(key)).toBe(3);
});

it('enforces the higher of the old and new minimum decryption versions when a database write has an unknown outcome', async () => {
  const store = awkward(asPort(new MinDecryptRows(fixture.store)), {
    isLost: (method) => method === 'change',
  });
  const minimums = new MinDecryptVersions(store, fixture.catalog, []);
  await expect(minimums.change(key, 1, 2)).rejects.toThrow();
  await expect(minimums.change(key, 2, 1)).rejects.toThrow();
  expect(minimums.of(key)).toBe(2);
});

it.each([
  ['a later retry stores it', 2],
  ['the retry does not store it if it was lowered meanwhile', 1],
])(
  'a raised minimum decryption version takes effect even if the database write fails, and %s',
  async (_, last) => {
    const [rows, writes] = [new MinDecryptRows(fixture.store), new RestrictionWrites()];
    const store = { ...asPort(rows), of: async () => rows.of(key), change: vi.fn(asPort(rows).change) };
    store.change.mockRejectedValueOnce(new Error('disk full'));
    const minimums = new MinDecryptVersions(store, fixture.catalog, [], writes);
    await expect(minimums.change(key, 1, 2)).rejects.toMatchObject({
      performed: 'yes',
      metadata: { durable: 'no' },
    });
    expect([minimums.of(key), rows.of(key)]).toEqual([2, 1]);
    if (last === 1) await minimums.change(key, 2, 1);
    await writes.settle();
    expect([minimums.of(key), rows.of(key)]).toEqual([last, last]);
  },
);

it('advises a minimum after a theft, except for a key with `maxDecryptions`, whose records it would strand', async () => {
  await bring(1, 'compromised-decrypts');
  const { catalog, minDecrypt } = fixture;
  const recoveryUnder = (text: string) =>
    describeRecovery(catalog.find(key, 1), { catalog, minDecrypt, policy: () => policyOf(text) });
  expect(recoveryUnder(policy)).toMatchObject({ key });
  expect(recoveryUnder(`${policy}keys: [{ id: pins, keys: [${key}], maxDecryptions: 3 }]`)).toBeUndefined();
});
