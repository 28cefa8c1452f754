// @module-tag heavy

import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { SETTLE } from '../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';

const MARKER = 'marker-4711';
const policyText = (people): string => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {owners: [${people.map(({ id }) => id).join(', ')}]}
rules:
  - id: raw
    workloads: ["${SETTLE}"]
    keys: [a/raw]
    operations: [sign]
    quorum: {approvals: 2, of: owners, within: 15m}
  - id: typed
    workloads: ["${SETTLE}"]
    keys: [a/typed]
    operations: [sign-jwt, sign-dsse]
    quorum: {approvals: 2, of: owners, within: 15m}
`;

let broker: RepeatFixture;
beforeEach(async () => {
  broker = await RepeatFixture.start(policyText);
  await broker.createKeys({ 'a/raw': 'ES256', 'a/typed': 'ES256' });
});
afterEach(async () => {
  await broker.close();
  broker.remove();
});

const ask = async (method, request) => (await failureOf(broker.call(method, request))).metadata['approval'];

describe.each([
  ['Sign', { key: 'a/raw', message: Buffer.from(`pay ${MARKER}`) }],
  ['SignJwt', { key: 'a/typed', claims: Buffer.from(`{"iban":"${MARKER}"}`), lifetimeSeconds: 60 }],
  ['SignDsse', { key: 'a/typed', payloadType: 'text/plain', payload: Buffer.from(MARKER) }],
])('the content of %s under a quorum', (method, request) => {
  it('is in no entry of the request or its votes, which sign its digest', async () => {
    const id = await ask(method, request);
    const text = await broker.approvals.attachment(id, 'alice');
    await broker.approve(id);
    const entries = broker.log.entries.filter(({ kind }) => kind === 'approval');
    expect(JSON.stringify(entries)).not.toContain(MARKER);
    expect(Buffer.from(text).toString()).toContain(MARKER);
    const content = { kind: 'attached', sha256: hash('sha256', text, 'base64url'), bytes: text.length };
    expect(entries.map(({ detail }) => detail.act.content)).toEqual([content, content, content]);
  });

  it('outlives a restart, and is deleted once the approval is used', async () => {
    const id = await ask(method, request);
    const later = await broker.restartedAt(policyText);
    await broker.close();
    broker = later;
    await broker.approve(id);
    await broker.call(method, request);
    expect(broker.store.sql('SELECT * FROM approval_attachment').all()).toEqual([]);
    expect(JSON.stringify(broker.store.sql('SELECT * FROM approval').all())).not.toContain(MARKER);
  });
});

it('approves and signs an empty message', async () => {
  const request = { key: 'a/raw', message: Buffer.alloc(0) };
  await broker.approve(await ask('Sign', request));
  expect(await broker.call('Sign', request)).toHaveProperty('signature');
});
