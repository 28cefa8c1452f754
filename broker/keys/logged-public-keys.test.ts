import { createPublicKey, ECDH, generateKeyPairSync, hash } from 'node:crypto';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture } from '../../test/fakes/audit/audit-log-fixture.ts';
import { KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import type { EntryDraft } from '../audit/entry/entry.ts';
import type { Sequencer } from '../audit/sequencer.ts';
import { callsOfSelfTest } from '../incident/reconciliation/entry-calls.ts';
import type { KeyVersion, TokenObject } from './key-catalog.ts';
import { recordPublicKeys, startRecordingPublicKeys } from './logged-public-keys.ts';
import { publicKeyDetail } from './public-keys.ts';

let fixture: KeyUseFixture;
let logs: AuditLogFixture;
let audit: Sequencer;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  logs = new AuditLogFixture();
  audit = await logs.open();
});
afterEach(async () => {
  await fixture.close();
  await logs.close();
});

const options = (more: object = {}) => ({
  catalog: fixture.catalog,
  keys: fixture.keys,
  audit,
  queries: () => audit.reader.queries(),
  log: () => undefined,
  ...more,
});
const record = (more?: object) => recordPublicKeys(options(more), new AbortController().signal);

async function recorded() {
  const { entries } = await audit.reader
    .queries()
    .page({ operation: 'record-public-key' }, { oldestFirst: true });
  return entries.map(({ entry }) => entry);
}

const detailOf = ({ tokenSerial, publicKey }: TokenObject) => ({
  token: tokenSerial,
  publicKeySha256: hash('sha256', publicKey, 'hex'),
});

/** Creates a version that has no binding, as if it were destroyed or its tokens were down. */
async function untested(key: string, algorithm: string): Promise<KeyVersion> {
  const version = await fixture.create(key, algorithm);
  fixture.keys.forget(version);
  return version;
}

it("records each token's public key once, and claims no call", async () => {
  const { objects } = await untested('app/k', 'Ed25519');
  await record();
  await record();
  const entries = await recorded();
  expect(entries.map(({ detail }) => detail)).toEqual(objects.map(detailOf));
  expect(objects[0].publicKey).not.toEqual(objects[1].publicKey);
  expect(entries[0]).toMatchObject({ kind: 'key-proof', version: 1, decision: 'allow', performed: 'no' });
  expect(fixture.tokens.flatMap(({ calls }) => calls)).toEqual([]);
  const onCalls = vi.fn();
  callsOfSelfTest(entries[0], fixture.catalog, onCalls);
  expect(onCalls).not.toHaveBeenCalled();
});

it('records nothing for a secret key, or for a version whose pending self-test passes', async () => {
  await untested('app/secret', 'HS256');
  await fixture.create('app/k', 'ES256');
  fixture.token.login();
  await record();
  expect(await recorded()).toEqual([]);
});

it('records the public key of a replica that was removed', async () => {
  const version = await fixture.create('app/k', 'Ed25519');
  fixture.keys.removeToken(fixture.tokenOf('serial-two'));
  await fixture.catalog.takeOff('serial-two', ['app/k']);
  await record();
  expect(await recorded()).toMatchObject([{ detail: detailOf(version.objects[1]) }]);
});

it.each([
  ['passed with a digest', 'allow', true, 1],
  ['passed without a digest', 'allow', false, 2],
  ['failed', 'deny', true, 2],
] as const)('takes account of an earlier self-test that %s', async (_, decision, hasDigest, count) => {
  const { objects } = await untested('app/k', 'ES256');
  const detail = hasDigest ? detailOf(objects[0]) : { token: objects[0].tokenSerial };
  const proof = { kind: 'key-proof', subject: 'lastmile', operation: 'prove' } as const;
  await audit.append({ ...proof, key: 'app/k', version: 1, decision, detail });
  await record();
  expect(await recorded()).toHaveLength(count);
});

it('continues after a failed write, without repeating an entry', async () => {
  const { objects } = await untested('app/k', 'ES256');
  let appends = 0;
  const append = (draft: EntryDraft) =>
    ++appends === 2 ? Promise.reject(new Error('disk full')) : audit.append(draft);
  const log = vi.fn();
  using _ = startRecordingPublicKeys(options({ audit: { append }, log }), 1);
  await expect.poll(recorded).toMatchObject(objects.map((object) => ({ detail: detailOf(object) })));
  expect(log).toHaveBeenCalledOnce();
});

it('writes nothing once it is stopped', async () => {
  await untested('app/k', 'ES256');
  const stop = new AbortController();
  const append = (draft: EntryDraft) => audit.append(draft).finally(() => stop.abort());
  await expect(recordPublicKeys(options({ audit: { append } }), stop.signal)).rejects.toThrow('aborted');
  expect(await recorded()).toHaveLength(1);
});

it('gives a compressed EC point the digest of the uncompressed one', () => {
  const spki = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
    type: 'spki',
    format: 'der',
  });
  const point = ECDH.convertKey(
    spki.subarray(26),
    'prime256v1',
    undefined,
    undefined,
    'compressed',
  ) as Buffer;
  const publicKey = Buffer.concat([Buffer.of(0x30, 57), spki.subarray(2, 23), Buffer.of(3, 34, 0), point]);
  expect(createPublicKey({ key: publicKey, format: 'der', type: 'spki' }).asymmetricKeyType).toBe('ec');
  expect(publicKeyDetail({ publicKey } as TokenObject)).toEqual({
    publicKeySha256: hash('sha256', spki, 'hex'),
  });
});
