// @module-tag heavy

import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { SETTLE } from '../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { canonicalize } from '../audit/entry/canonical.ts';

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

describe('an auditor computes the approved digest from what was signed', () => {
  async function signed(method, request) {
    await broker.approve(await ask(method, request));
    const response = await broker.call(method, request);
    const { act } = broker.log.entries.findLast(({ kind }) => kind === 'approval').detail;
    return { response, approved: act.content.sha256 };
  }
  const digestOf = (fields: object) => hash('sha256', canonicalize(fields), 'base64url');

  it('for a JWT', async () => {
    const sent = Buffer.from('{"sub":"u1","aud":"api","iban":"DE02"}');
    const request = { key: 'a/typed', claims: sent, lifetimeSeconds: 60, notBefore: 'now' };
    const { response, approved } = await signed('SignJwt', request);
    const [header, payload] = response.jwt
      .split('.', 2)
      .map((part) => JSON.parse(Buffer.from(part, 'base64url')));
    const { iat, exp, nbf: _nbf, jti: _jti, ...claims } = payload;
    const fields = { claims, header: { typ: header.typ }, lifetime: exp - iat, notBefore: 'now' };
    expect(digestOf(fields)).toBe(approved);
  });

  const subjects = [
    { name: 'b', digest: { sha512: 'cd'.repeat(64), sha256: 'ef'.repeat(32) } },
    { name: 'a', digest: { sha256: 'ab'.repeat(32) } },
  ];
  const statementType = 'https://in-toto.io/Statement/v1';
  const predicateType = 'https://example.org/test';
  const subject = `sha256:${'ab'.repeat(32)} sha256:${'ef'.repeat(32)}+sha512:${'cd'.repeat(64)}`;
  it.each([
    ['text/plain', 'pay 100', {}],
    [
      'application/vnd.in-toto+json',
      JSON.stringify({ _type: statementType, subject: subjects, predicateType, predicate: {} }),
      { statementType, predicateType, subjects, subject },
    ],
  ])('for an envelope of %s', async (type, text, more) => {
    const request = { key: 'a/typed', payloadType: type, payload: Buffer.from(text) };
    const { response, approved } = await signed('SignDsse', request);
    const { payloadType, payload } = JSON.parse(Buffer.from(response.envelope));
    const bytes = Buffer.from(payload, 'base64');
    const fields = { payloadType, payload: `${bytes}`, bytes: bytes.length, sha256: hash('sha256', bytes) };
    expect(digestOf({ ...fields, ...more })).toBe(approved);
  });
});
