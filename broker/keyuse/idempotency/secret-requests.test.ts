// @module-tag heavy

import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { callerWithKey, RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';

const BOX = 'cards/box';
const TAG = 'cards/tag';
const ID = Buffer.from('a request of 16+');
const CARD = Buffer.from('4000007319541111');
const GUESS = Buffer.from('4000000000001111');
const OWNER = callerWithKey(SETTLE, 'owner');
const THIEF = callerWithKey(SETTLE, 'thief');

const policyText = (people): string => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {owners: [${people.map(({ id }) => id).join(', ')}]}
rules:
  - id: limited
    workloads: ["${SETTLE}"]
    keys: [${BOX}, ${TAG}]
    operations: [encrypt, decrypt, re-encrypt, generate-data-key, mac, verify-mac]
    limits: [{max: 100, per: life, by: workload}]
  - id: random
    workloads: ["${SETTLE}"]
    operations: [random]
    limits: [{max: 100, per: life, by: workload}]
  - id: approved
    workloads: ["${SETTLE}"]
    keys: [cards/approved]
    operations: [mac, generate-data-key]
    quorum: {approvals: 2, of: owners, within: 15m, uses: 1, covers: rule}
  - id: once
    workloads: ["${SETTLE}"]
    keys: [cards/once]
    operations: [mac]
    limits: [{max: 1, per: life, by: workload}]
`;

let fixture: RepeatFixture;
let sealed: unknown;
beforeEach(async () => {
  fixture = await RepeatFixture.start(policyText);
  await fixture.createKeys({
    [BOX]: 'A256GCM',
    [TAG]: 'HS256',
    'cards/once': 'HS256',
    'cards/approved': 'HS256',
  });
  sealed = (await fixture.call('Encrypt', { key: BOX, plaintext: GUESS, associatedData: CARD })).ciphertext;
});
afterEach(async () => {
  await fixture.close();
  fixture.remove();
});

async function restart() {
  const next = await fixture.restartedAt(policyText);
  await fixture.close();
  fixture = next;
}
const charged = () => fixture.log.uses.filter(({ inputs }) => inputs?.['charges'] !== undefined).length;
const storedRows = () => fixture.store.sql('SELECT * FROM request').all();

describe.each([
  ['GenerateDataKey', { key: BOX }, 'plaintext'],
  ['GenerateRandom', { length: 32 }, 'random'],
])('%s', (method, request, field) => {
  test('gives a retry a new value, and charges it', async () => {
    const before = charged();
    const first = await fixture.call(method, { ...request, requestId: ID });
    const again = await fixture.call(method, { ...request, requestId: ID });
    expect(again[field]).not.toEqual(first[field]);
    expect(charged() - before).toBe(2);
    expect(storedRows()).toEqual([]);
  });

  test('ignores an ID that another request has used, or that is malformed', async () => {
    await fixture.call('Encrypt', { key: BOX, plaintext: CARD, requestId: ID });
    for (const requestId of [ID, Buffer.from('short')])
      expect((await fixture.call(method, { ...request, requestId }))[field]).toHaveLength(32);
  });
});

describe.each([
  ['Encrypt', 'a plaintext', (secret) => ({ key: BOX, plaintext: secret })],
  ['Encrypt', 'associated data', (secret) => ({ key: BOX, plaintext: GUESS, associatedData: secret })],
  ['Decrypt', 'associated data', (secret) => ({ key: BOX, ciphertext: sealed, associatedData: secret })],
  ['ReEncrypt', 'associated data', (secret) => ({ key: BOX, ciphertext: sealed, associatedData: secret })],
  ['Mac', 'a message', (secret) => ({ key: TAG, message: secret })],
  ['VerifyMac', 'a message', (secret) => ({ key: TAG, message: secret, mac: Buffer.alloc(32) })],
])('%s with %s', (method, _, requestOf) => {
  const send = (secret, as = OWNER) => fixture.call(method, { ...requestOf(secret), requestId: ID }, { as });

  test('stores no digest or retry record', async () => {
    await send(CARD);
    expect(fixture.log.uses.at(-1).inputs).toHaveProperty('charges');
    expect(fixture.log.uses.at(-1).inputs).not.toHaveProperty('request');
    expect(storedRows()).toEqual([]);
  });

  test('answers a retry from the same client key without a charge, also under a renewed certificate', async () => {
    const first = await send(CARD);
    const before = charged();
    expect(await send(CARD, callerWithKey(SETTLE, 'owner', 'renewed'))).toEqual(first);
    expect(charged()).toBe(before);
  });

  test("treats another client key's request as new, whether or not it is the same", async () => {
    const first = await send(CARD);
    const before = charged();
    expect((await send(CARD, THIEF)).log).not.toEqual(first.log);
    const wrong = await send(GUESS, callerWithKey(SETTLE, 'another thief')).catch((error) => error);
    expect(wrong.reason).not.toBe('REQUEST_INVALID');
    expect(charged() - before).toBe(2);
  });

  test('neither matches nor inherits a stored record with its ID', async () => {
    const { ciphertext } = await fixture.call('Encrypt', { key: BOX, plaintext: CARD });
    await fixture.call('ReEncrypt', { key: BOX, ciphertext, requestId: ID }, { as: OWNER });
    const before = charged();
    await send(CARD);
    expect(charged() - before).toBe(1);
  });

  test('is new after a restart', async () => {
    await send(CARD);
    await restart();
    const before = charged();
    await send(CARD);
    expect(charged() - before).toBe(1);
  });

  test('matches nothing after three different requests under its ID', async () => {
    const first = await send(CARD);
    for (let wrong = 0; wrong < 3; wrong++) {
      expect(await send(CARD)).toEqual(first);
      expect(await failureOf(send(randomBytes(16)))).toMatchObject({ reason: 'REQUEST_INVALID' });
    }
    expect(await failureOf(send(CARD))).toMatchObject({ reason: 'REQUEST_INVALID' });
  });
});

test('a re-encryption without associated data is not charged again after a restart', async () => {
  const { ciphertext } = await fixture.call('Encrypt', { key: BOX, plaintext: CARD });
  const request = { key: BOX, ciphertext, requestId: ID };
  await fixture.call('ReEncrypt', request);
  await restart();
  const before = charged();
  expect(await fixture.call('ReEncrypt', request)).toHaveProperty('ciphertext');
  expect(charged()).toBe(before);
});

test('another client key pays for a decrypted data key, although it knows the ID and the wrapped key', async () => {
  const { wrapped } = await fixture.call('GenerateDataKey', { key: BOX });
  const request = { key: BOX, ciphertext: wrapped, requestId: ID };
  await fixture.call('Decrypt', request, { as: OWNER });
  const before = charged();
  await fixture.call('Decrypt', request, { as: THIEF });
  expect(charged() - before).toBe(1);
});

describe.each([
  ['a budget', 'cards/once', 'RATE_LIMITED'],
  ['an approval', 'cards/approved', 'APPROVAL_REQUIRED'],
])('%s that a try with an unknown outcome reserved', (_, key, reason) => {
  const send = (message, as = OWNER) => fixture.call('Mac', { key, message, requestId: ID }, { as });

  beforeEach(async () => {
    if (reason === 'APPROVAL_REQUIRED')
      await fixture.approve((await failureOf(send(CARD))).metadata['approval']);
    const working = fixture.tokens.map(({ sign }) => sign);
    for (const token of fixture.tokens)
      token.sign = () =>
        Promise.reject(new AdapterError('TOKEN_UNREACHABLE', 'lost', { performed: 'unknown' }));
    expect(await failureOf(send(CARD))).toMatchObject({ performed: 'unknown' });
    for (const [i, token] of fixture.tokens.entries()) token.sign = working[i];
  });

  test('serves its retry, but no other message or client key', async () => {
    expect(await failureOf(send(GUESS))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(await failureOf(send(CARD, THIEF))).toMatchObject({ reason });
    expect(await send(CARD)).toHaveProperty('mac');
  });

  test('serves nothing after a restart', async () => {
    await restart();
    expect(await failureOf(send(GUESS))).toMatchObject({ reason });
    expect(await failureOf(send(CARD))).toMatchObject({ reason });
  });
});
