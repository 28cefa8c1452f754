// @module-tag heavy

/** A retry of a JWT or a certificate is free only if it gives the same content. */

import { generateKeyPairSync, randomBytes, X509Certificate } from 'node:crypto';
import { decodeJwt } from 'jose';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { type CrashPoint, RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { Failure } from '../../common/errors/failure.ts';
import { sshKeyBlob } from '../../proto/ssh-format.ts';
import { WriteRows } from '../../state/tables/writes.ts';

const KEY = 'treasury/issuer';
const requestId = randomBytes(16);
const sshKey = sshKeyBlob({ ...generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }) })!;

const JWT = {
  method: 'SignJwt',
  request: { key: KEY, claims: Buffer.from('{}'), lifetimeSeconds: 600, requestId },
  contentOf: ({ jwt }: Record<string, unknown>) => decodeJwt(String(jwt)).jti,
} as const;
const X509 = {
  method: 'SignCertificate',
  request: { key: KEY, profile: 'self', publicKey: { spki: Buffer.alloc(0) }, requestId },
  contentOf: ({ certificate }: Record<string, unknown>) =>
    new X509Certificate(certificate as Buffer).serialNumber,
} as const;
const SSH = {
  method: 'SignSshCertificate',
  request: {
    key: KEY,
    publicKey: `ssh-ed25519 ${sshKey.toString('base64')}`,
    principals: ['ann'],
    lifetimeSeconds: 600,
    requestId,
  },
  contentOf: ({ serial }: Record<string, unknown>) => serial,
} as const;

let broker: RepeatFixture;
let policyText: () => string;

async function start(limit: string): Promise<void> {
  policyText = () => `
version: 1
certificateProfiles:
  - { id: self, issuer: self, subject: { CN: treasury }, names: {}, validity: { max: 1d }, keyUsage: [digitalSignature] }
rules:
  - id: issues
    workloads: ["${SETTLE}"]
    keys: ["${KEY}"]
    operations: [sign-jwt, sign-certificate, sign-ssh-certificate, sign-dsse]
    certificate: { profiles: [self] }
    ssh: { principals: [ann], maxLifetime: 1h }
    jwt: { finishedPayload: true }
    ${limit === '' ? '' : `limits: [{ ${limit}, by: key }]`}
`;
  broker = await RepeatFixture.start(policyText);
  await broker.createKeys({ [KEY]: 'ES256' });
  broker.signed.length = 0;
}

/** Empties the response cache. */
async function restart(point?: Omit<CrashPoint, 'step'>): Promise<void> {
  const next = await broker.restartedAt(policyText, point);
  await broker.close();
  broker = next;
}

async function forgetRequests(): Promise<void> {
  broker.store.sql('DELETE FROM request').run();
  await restart();
}

afterEach(async () => {
  vi.restoreAllMocks();
  await broker.close();
  broker.remove();
});

describe.each([JWT, X509, SSH])('a retry of $method', ({ method, request, contentOf }) => {
  const issue = async () => contentOf(await broker.call(method, request));

  test.each(['1h', 'life'])('is a new use once it cannot be rebuilt, under a limit per %s', async (per) => {
    await start(`max: 2, per: ${per}`);
    const first = await issue();
    await forgetRequests();
    expect(await issue()).not.toBe(first);
    for (const use of broker.log.uses) {
      expect(use.inputs).toHaveProperty('charges');
      expect(use.repeats).toBeUndefined();
    }
    await forgetRequests();
    expect(await failureOf(issue())).toMatchObject({ reason: 'RATE_LIMITED' });
  });

  test('spends a budget once while its record is kept, and repeats the entry of the latest use', async () => {
    await start('max: 2, per: life');
    await issue();
    await forgetRequests();
    const second = await issue();
    const entry = broker.log.size - 1;
    await restart();
    expect(await issue()).toBe(second);
    expect(broker.log.uses.at(-1)).toMatchObject({ repeats: entry });
    expect(broker.log.uses.filter(({ inputs }) => inputs?.['charges'] !== undefined)).toHaveLength(2);
  });

  test("does not take the previous use's entry for its own after a crash", async () => {
    await start('max: 2, per: life');
    await issue();
    await forgetRequests();
    broker.recordCrashPoints();
    const second = await issue();
    await restart(broker.crashPoints.find(({ step }) => step.startsWith('before the entry')));
    expect(await issue()).toBe(second);
    const use = broker.log.uses.at(-1);
    expect(use).toMatchObject({ output: { kind: 'signature' }, inputs: { charges: expect.any(Array) } });
    expect(use?.repeats).toBeUndefined();
  });

  test("keeps a later use's reservation, if the broker stopped before it built the content", async () => {
    await start('max: 2, per: life');
    await issue();
    await forgetRequests();
    broker.recordCrashPoints();
    await issue();
    await restart(broker.crashPoints.find(({ step }) => step === 'when the token is asked for random bytes'));
    broker.store.sql('UPDATE request SET at = at + 60000').run();
    await expect(issue()).resolves.toBeDefined();
  });

  test('is a new use if the state is from a backup that has its reservation but not its content', async () => {
    await start('max: 1, per: life');
    broker.recordCrashPoints();
    await issue();
    const backup = broker.crashPoints.find(
      ({ step }) => step === 'when the token is asked for random bytes',
    )!;
    await restart({ ...backup, entries: [...broker.log.entries] });
    expect(await failureOf(issue())).toMatchObject({ reason: 'RATE_LIMITED' });
  });
});

test.each([
  ['SignDsse', { payloadType: 'text/plain', payload: Buffer.from('release') }],
  ['SignJwt', { payload: Buffer.from(JSON.stringify({ exp: Math.floor(Date.now() / 1000) + 3600 })) }],
] as const)(
  'a retry of %s with content from the caller stays free without its record',
  async (method, fields) => {
    await start('max: 1, per: 1h');
    await broker.call(method, { key: KEY, requestId, ...fields });
    await forgetRequests();
    await broker.call(method, { key: KEY, requestId, ...fields });
    expect(new Set(broker.signed).size).toBe(1);
  },
);

describe('a certificate whose record cannot be written', () => {
  const issue = () => broker.call(X509.method, X509.request);

  function failWrite(error: Error, isApplied = false): void {
    const { write } = WriteRows.prototype;
    vi.spyOn(WriteRows.prototype, 'write').mockImplementationOnce(function (this: WriteRows, writes) {
      if (isApplied) write.call(this, writes);
      throw error;
    });
  }

  function expectDescribed(answer: Record<string, unknown>): void {
    const { leafIndex } = answer['log'] as { leafIndex: number };
    const { output, detail } = broker.log.entries[leafIndex]!;
    expect(output).toMatchObject({ kind: 'signature' });
    expect(JSON.stringify(detail).toUpperCase()).toContain(X509.contentOf(answer));
    expect(broker.log.uses.filter(({ inputs }) => inputs?.['charges'] !== undefined)).toHaveLength(1);
  }

  test('is released at once during a database outage if it has reserved nothing there', async () => {
    await start('max: 1, per: 1h');
    failWrite(new Failure('STATE_UNAVAILABLE', 'no database'));
    expectDescribed(await issue());
  });

  test('is withheld during a database outage if another member could take over its reservation', async () => {
    await start('max: 1, per: life');
    failWrite(new Failure('STATE_UNAVAILABLE', 'no database'));
    expect(await failureOf(issue())).toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'yes' });
    expectDescribed(await issue());
  });

  test.each([
    ['from memory', false],
    ['after a restart', true],
  ])('gets an entry that describes it when a retry releases it %s', async (_, restarts) => {
    await start('max: 1, per: 1h');
    failWrite(new Error('the answer got lost'), true);
    expect(await failureOf(issue())).toMatchObject({ reason: 'BUSY', performed: 'yes' });
    const { signed } = broker;
    if (restarts) await restart();
    expectDescribed(await issue());
    expect(new Set([signed, broker.signed]).values().toArray().flat()).toHaveLength(1);
  });
});
