// @module-tag heavy

// Tests what a prepared version signs, and under which rules.

import { createPublicKey, hash, verify } from 'node:crypto';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { type Person, SETTLE } from '../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../test/fakes/key-use/idempotency-fixture.ts';
import { API, failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { findCoverageGap } from '../approvals/request/coverage.ts';
import { KeyConsumers } from '../keys/consumers/key-consumers.ts';
import { buildCertification } from '../proto/openpgp-certification.ts';
import { hashedKey, keyMaterial, subpacket, trailerOf, uint } from '../proto/openpgp-format.ts';

const CREATED = 1_700_000_000;
const policyText = (people: readonly Person[]): string => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {all: [alice, bob]}
rules:
  - {id: once, workloads: ["${SETTLE}"], keys: [a/once], operations: [sign], limits: [{max: 1, per: life, by: key}]}
  - {id: reads, workloads: ["${API}"], keys: [a/once], operations: [verify]}
  - {id: each, workloads: ["${SETTLE}"], keys: [a/each], operations: [sign], quorum: {approvals: 2, of: all, within: 1h, blind: true}}
  - {id: grant, workloads: ["${SETTLE}"], keys: [a/grant], operations: [sign], quorum: {approvals: 2, of: all, within: 1h, blind: true, covers: rule, uses: 9}}
`;
let broker: RepeatFixture;

beforeEach(async () => {
  broker = await RepeatFixture.start(policyText);
  for (const key of ['a/once', 'a/each', 'a/grant']) {
    await broker.administration.create({
      key,
      purpose: '',
      algorithms: ['ES256'],
      tokens: ['one'],
      modulusBits: 0,
      verify: '',
    });
    await broker.administration.prepareNext(key, []);
  }
  broker.signed.length = 0;
});
afterEach(async () => {
  vi.restoreAllMocks();
  await broker.close();
  broker.remove();
});

const publicKeyOf = (key: string, version: number) =>
  createPublicKey({
    key: Buffer.from(broker.catalog.find(key, version)!.objects[0]!.publicKey),
    format: 'der',
    type: 'spki',
  });

function request(key = 'a/once', fields = {}, version = 2) {
  const material = keyMaterial({ ...publicKeyOf(key, version).export({ format: 'jwk' }) })!;
  const openpgpCertification = {
    publicKey: Buffer.concat([Buffer.of(4), uint(4, CREATED), material]),
    userId: Buffer.from('Zoë'),
    signedAt: CREATED,
    subpackets: [subpacket(0x80 | 27, [3]), subpacket(9, uint(4, 86_400))],
    ...fields,
  };
  return { key, version, algorithm: 'ES256', openpgpCertification };
}
const refusal = (sent: object, as = SETTLE) => failureOf(broker.call('Sign', sent, { as }));
async function approve(sent: object) {
  const id = String((await refusal(sent)).metadata['approval']);
  await broker.approve(id);
  return { id, act: JSON.parse((await broker.approvals.get(id, { approver: 'alice' }))!.document) };
}

it('certifies a prepared version, audits it, and charges the limit once', async () => {
  const sent = { ...request(), requestId: Buffer.alloc(16, 1) };
  const { publicKey, userId } = sent.openpgpCertification;
  const { signature } = await broker.call('Sign', sent);
  const { hashed } = buildCertification(sent.openpgpCertification, 'ES256');
  const message = Buffer.concat([
    hashedKey({ body: publicKey }),
    Buffer.of(0xb4, 0, 0, 0, 4),
    userId,
    trailerOf(hashed),
  ]);
  expect(
    verify(
      'sha256',
      message,
      { key: publicKeyOf('a/once', 2), dsaEncoding: 'ieee-p1363' },
      signature as Buffer,
    ),
  ).toBe(true);
  expect(broker.log.entries.at(-1)).toMatchObject({
    operation: 'sign',
    version: 2,
    rule: 'once',
    input: { sha256: hash('sha256', message, 'base64url') },
    detail: { openpgp: { certifies: 'Zoë' } },
  });
  await broker.catalog.reload();
  expect(await broker.call('Sign', sent)).toMatchObject({ signature });
  expect((await refusal(request())).reason).toBe('RATE_LIMITED');
});

it.each(['digest', 'message'])("never signs a caller's %s with a prepared version", async (kind) => {
  const { openpgpCertification, ...sent } = { ...request(), [kind]: Buffer.alloc(32) };
  expect((await refusal(sent)).reason).toBe('KEY_UNUSABLE');
  expect((await refusal({ ...sent, openpgpCertification })).reason).toBe('REQUEST_INVALID');
  expect(broker.signed).toEqual([]);
});

it("refuses another version's public key, but tells a caller without a sign rule nothing", async () => {
  const sent = { ...request('a/once', {}, 1), version: 2 };
  expect((await refusal(sent)).message).toContain('only its own public key');
  expect((await refusal(sent, API)).reason).toBe('POLICY_DENIED');
  expect((await refusal(request(), API)).reason).toBe('POLICY_DENIED');
});

it.each([
  ['version 4 key packet', { publicKey: Buffer.of(4) }],
  ['newer than the signature', { signedAt: CREATED - 1 }],
  ['in the future', { signedAt: 2 ** 32 - 1 }],
  ['one line', { userId: Buffer.from('a\nb') }],
  ['UTF-8', { userId: Buffer.of(0xff) }],
  ['255 characters', { userId: Buffer.alloc(256, 'a') }],
  ['subpacket 12 is not', { subpackets: [subpacket(12, Buffer.alloc(22))] }],
  ['start with its length', { subpackets: [Buffer.concat([subpacket(21, [8]), subpacket(20, [1])])] }],
  ['wrong size', { subpackets: [subpacket(21, Buffer.alloc(17))] }],
  ['repeated', { subpackets: [subpacket(27, [3]), subpacket(0x80 | 27, [1])] }],
])('refuses a field out of bounds: %s', async (text, fields) => {
  expect(await refusal(request('a/once', fields))).toMatchObject({
    reason: 'REQUEST_INVALID',
    message: expect.stringContaining(text),
  });
});

it('needs a named version and an OpenPGP algorithm', async () => {
  expect((await refusal({ ...request(), version: 0 })).message).toContain('name its key version');
  expect((await refusal({ ...request(), algorithm: 'Ed25519' })).message).toContain('OpenPGP needs');
});

it.each(['suspended', 'deactivated', 'compromised'] as const)(
  'does not certify a %s version',
  async (state) => {
    await broker.catalog.restrict(broker.catalog.find('a/once', 1)!, state);
    expect((await refusal(request('a/once', {}, 1))).reason).toBe('KEY_UNUSABLE');
  },
);

it('does not count the workload as ready for the prepared version', async () => {
  const used = vi.spyOn(KeyConsumers.prototype, 'used');
  await broker.call('Sign', request());
  expect(used).not.toHaveBeenCalled();
});

it('shows approvers what is certified, and covers nothing else', async () => {
  const { id, act } = await approve(request('a/each'));
  expect(act.version).toBe(2);
  expect(JSON.parse(act.content.text)).toMatchObject({
    certifies: 'Zoë',
    expires: '2023-11-15T22:13:20.000Z',
  });
  expect((await refusal(request('a/each', { subpackets: [] }))).reason).toBe('APPROVAL_REQUIRED');
  await broker.call('Sign', request('a/each'));

  const { input } = broker.log.entries.findLast(({ kind }) => kind === 'key-use')!;
  const use = { ...act, approval: id, number: 1, at: Date.parse(act.notBefore), uncertaintyMs: 0 };
  const gapWith = (logged: unknown) =>
    findCoverageGap(act, { ...use, content: { shownSha256: act.content.sha256, input: logged } });
  expect(gapWith(input)).toBeUndefined();
  expect(gapWith({ ...input, sha256: hash('sha256', 'other', 'base64url') })).toMatchObject({
    part: 'content',
  });
});

it('keeps a grant to one version, and to certifications until that is active', async () => {
  const raw = { key: 'a/grant', algorithm: 'ES256', digest: Buffer.alloc(32) };
  await approve(raw);
  expect((await refusal(request('a/grant'))).reason).toBe('APPROVAL_REQUIRED');
  await approve(request('a/grant'));
  await broker.call('Sign', request('a/grant'));
  expect((await refusal({ ...raw, version: 2 })).reason).toBe('KEY_UNUSABLE');
  expect(await broker.call('Sign', raw)).toMatchObject({ version: 1 });
});
