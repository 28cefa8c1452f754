/** Creates and reads keys through a real worker, on a simulated device with one documented behaviour at a time. */

import { readdirSync, rmSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { AdapterError, type NewObject, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { ProfileOverrides } from '../../../hsm-adapters/profiles/profile.ts';
import { openToken } from '../../conformance/adapters/module-under-test.ts';
import { rejectionOf } from '../../fakes/runner/rejection.ts';
import { type Switches, VendorModule } from '../../fakes/vendor-module.ts';
import { MODULE, makeDirectory, makeToken, newId, type SoftToken } from './soft-token.ts';

let token: SoftToken;
let device: VendorModule;
let switches: Switches = {};
let adapter: TokenAdapter | undefined;

beforeAll(() => {
  token = makeToken(makeDirectory(), 'vendor');
  device = new VendorModule(MODULE);
});
afterEach(() => adapter?.close());
afterAll(() => {
  device.remove();
  rmSync(token.directory, { recursive: true });
});

function behave(next: Switches): void {
  device.set({ ...Object.fromEntries(Object.keys(switches).map((name) => [name, undefined])), ...next });
  switches = next;
}

async function open(behaviour: Switches, overrides: ProfileOverrides = {}) {
  behave(behaviour);
  const opened = openToken(
    { tokens: [], user: undefined, stop: async () => undefined },
    {
      name: 'a',
      module: device.module,
      profile: 'softhsm2',
      overrides,
      label: token.label,
      pin: { kind: 'file', path: token.pinFile },
      sessions: 1,
      directory: token.directory,
      environment: { SOFTHSM2_CONF: 'softhsm2.conf', ...device.environment },
      groups: [],
      hangLimitMs: 120_000,
    },
  );
  adapter = opened.adapter;
  expect(await opened.settles()).toBe('ready');
  return adapter.administration;
}

const storedObjects = (): string[] =>
  readdirSync(token.directory, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.object'))
    .sort();
const newKey = (spec: NewObject['spec'] = { type: 'ec', curve: 'P-256' }): NewObject => ({
  ckaId: newId(),
  label: 'k#1',
  spec,
  purpose: spec.type === 'hmac' ? 'mac' : 'sign',
});

it('replicates a key on an HSM that rejects some template attributes, if the profile overrides omit them', async () => {
  const omits = ['CKA_SIGN_RECOVER', 'CKA_VERIFY_RECOVER', 'CKA_DERIVE'] as const;
  const keys = await open(
    { publicKeysPrivate: true, refusedAttributes: omits },
    { privatePublicKeys: true, omits },
  );
  // SoftHSM2 sets the recover flags unless the template clears them, so use a key type without them.
  const object = newKey({ type: 'hmac', bytes: 32 });
  const { transport, publicKey } = await keys.openReplicaTransport();
  const { replicas } = await keys.generateReplicated(object, [publicKey]);
  const copy = await keys.receiveReplica(transport, { ...object, ckaId: newId() }, replicas[0]!);
  expect(copy).toMatchObject({ usages: ['sign', 'verify'], extractable: false });
});

it('creates keys on an HSM that requires hash-specific HMAC key types and a legacy identifier for the Ed25519 curve', async () => {
  const keys = await open(
    {
      refusedAttributes: ['CKA_WRAP_WITH_TRUSTED'],
      refusedHmacAttributes: ['CKA_VALUE_LEN'],
      typedHmacKeys: true,
      legacyEdwardsCurve: true,
    },
    { typedHmacKeys: true },
  );
  expect((await keys.generate(newKey({ type: 'hmac', bytes: 48 }))).permitted).toEqual({ HS384: 'message' });
  expect((await keys.generate(newKey({ type: 'ed25519' }))).spec).toEqual({ type: 'ed25519' });
});

it('explains why the HSM refused to create a key and how to proceed, and leaves no object on the token', async () => {
  const keys = await open({});
  const before = storedObjects();
  const cases: readonly (readonly [Switches, () => Promise<unknown>, RegExp])[] = [
    [
      { publicKeysPrivate: true },
      () => keys.generate(newKey()),
      /refused the key's template.*CKR_ATTRIBUTE_VALUE_INVALID.*lastmile doctor/,
    ],
    [
      { refusedAttributes: ['CKA_COPYABLE'] },
      () => keys.generate(newKey({ type: 'ed25519' })),
      /refused the key's template.*CKR_ATTRIBUTE_TYPE_INVALID.*lastmile doctor/,
    ],
    [{ full: true }, () => keys.generate(newKey()), /token is full.*destroy unused keys.*lastmile doctor/],
    [
      { unreadableAttributes: ['CKA_COPYABLE'] },
      () => keys.generate(newKey()),
      /CKA_COPYABLE is true.*lastmile doctor/,
    ],
    [{ sessionKeys: 'refused' }, () => keys.openReplicaTransport(), /session keys.*on one token/],
    [{ sessionKeys: 'stored' }, () => keys.generateReplicated(newKey(), []), /session keys.*on one token/],
    [{ sessionKeys: 'stored' }, () => keys.openReplicaTransport(), /session keys.*on one token/],
  ];
  for (const [behaviour, attempt, message] of cases) {
    behave(behaviour);
    expect((await rejectionOf(attempt(), AdapterError)).message).toMatch(message);
    expect(storedObjects()).toEqual(before);
  }
  expect(adapter).toMatchObject({ state: 'ready', loginGeneration: 1 });
});

it("derives a key's usages from its allowed mechanisms on an HSM that reports fixed usage flags", async () => {
  const keys = await open(
    { constantFlags: true, labelIsId: true },
    { usageFromMechanisms: true, omits: ['CKA_LOCAL'] },
  );
  expect((await keys.generate(newKey())).usages).toEqual(['sign', 'verify']);
});
