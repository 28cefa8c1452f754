import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  callerOf,
  callFor,
  failureOf,
  KEYS,
  KeyUseFixture,
  OTHER,
} from '../../test/fakes/key-use/key-use-fixture.ts';

const NONE = new Uint8Array();
const plaintext = Buffer.from('plaintext');

let fixture: KeyUseFixture;

beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(() => fixture.close());

const encrypt = (key: string, caller = callerOf()) =>
  fixture.keyUse.encryption.encrypt(caller, callFor(), {
    key,
    version: 0,
    algorithm: '',
    plaintext,
    associatedData: NONE,
  });

const sign = (key: string) =>
  fixture.keyUse.signing.sign(callerOf(), callFor(), {
    key,
    version: 0,
    algorithm: 'ES256',
    content: { kind: 'message', bytes: plaintext },
    der: false,
  });

describe('a new ciphertext that fails the decryption check of a token without a free peer', () => {
  it.each([
    { reason: 'CIPHERTEXT_REJECTED', performed: 'no' },
    { reason: 'REQUEST_INVALID', performed: 'no' },
  ] as const)('quarantines the token and fails over on $reason', async (fault) => {
    await fixture.create(KEYS.encrypt, 'A256GCM');
    let isFirst = true;
    for (const token of fixture.tokens) {
      token.isGeneratingKey = true;
      token.fault = ({ kind }) => {
        if (kind !== 'decrypt' || !isFirst) return undefined;
        isFirst = false;
        return fault;
      };
    }
    const { ciphertext } = await encrypt(KEYS.encrypt);
    expect(ciphertext.length).toBeGreaterThan(plaintext.length);
    expect(fixture.tokens.flatMap((token) => token.findings)).toHaveLength(1);
    expect(fixture.log.uses[0]!.attempts).toMatchObject([{ outcome: 'mismatch' }, { outcome: 'ok' }]);
    expect(fixture.log.of('token')).toMatchObject([{ operation: 'quarantine', decision: 'deny' }]);
  });

  it("the request fails with BUSY and an unknown outcome if the token's queue has no room for the test decryption", async () => {
    await fixture.create(KEYS.encrypt, 'A256GCM', { tokens: ['one'] });
    fixture.token.fault = ({ kind }) =>
      kind === 'decrypt' ? { reason: 'QUEUE_FULL', performed: 'no' } : undefined;
    const failure = await failureOf(encrypt(KEYS.encrypt));
    expect(failure).toMatchObject({ reason: 'BUSY', performed: 'unknown' });
    expect(fixture.log.uses).toMatchObject([{ performed: 'unknown', reason: 'BUSY' }]);
  });
});

describe('audit entries for refusals', () => {
  it('does not reveal the algorithm of a key that the caller cannot access', async () => {
    await fixture.create('app/secret', 'A256GCM');
    await failureOf(encrypt('app/secret', callerOf(OTHER)));
    await failureOf(encrypt('app/nothing', callerOf(OTHER)));
    const [existing, unknown] = fixture.log.refusals.map(({ key, inputs, latencyMicros, ...entry }) => entry);
    expect(existing).toEqual(unknown);
    expect(existing).not.toHaveProperty('algorithm');
  });

  it('audits an allowed request that reaches no token as a refusal, not a use', async () => {
    await fixture.create(KEYS.encrypt, 'A256GCM');
    for (let i = 0; i < 20; i++) {
      await failureOf(
        fixture.keyUse.encryption.decrypt(callerOf(), callFor(), {
          key: KEYS.encrypt,
          ciphertext: Buffer.from(`garbage ${i}`),
          associatedData: NONE,
        }),
      );
    }
    expect(fixture.log.uses).toEqual([]);
    expect(fixture.log.refusals).toHaveLength(20);
  });
});

describe('a signature of the wrong length', () => {
  it('withholds the signature and audits the fault even if signature verification is turned off for the key', async () => {
    await fixture.create('app/unverified', 'ES256', { verify: 'never', tokens: ['one'] });
    fixture.token.fault = ({ kind }) => (kind === 'sign' ? 'short' : undefined);
    const failure = await failureOf(sign('app/unverified'));
    expect(failure.performed).not.toBe('no');
    expect(fixture.token.findings).toHaveLength(1);
    expect(fixture.log.uses).toMatchObject([{ attempts: [{ outcome: 'mismatch' }] }]);
  });
});

describe('Verify requests', () => {
  it('bounds concurrent verifications per workload, leaving capacity for signing', async () => {
    await fixture.create(KEYS.sign, 'ES256');
    const { signature } = await sign(KEYS.sign);
    const verify = (call = callFor()) =>
      fixture.keyUse.verification.verify(callerOf(), call, {
        key: KEYS.sign,
        version: 0,
        algorithm: 'ES256',
        content: { kind: 'message', bytes: plaintext },
        signature,
        der: false,
      });
    const outcomes = await Promise.allSettled([
      ...Array.from({ length: 200 }, () => verify()),
      sign(KEYS.sign),
    ]);
    const refused = outcomes.filter((outcome) => outcome.status === 'rejected');
    expect(outcomes.at(-1)!.status).toBe('fulfilled');
    expect(refused).toHaveLength(72);
    expect(refused[0]!.reason).toMatchObject({ reason: 'BUSY', performed: 'no' });
    // The slots are released afterwards.
    expect(await verify()).toMatchObject({ valid: true });
    const gone = callFor();
    gone.cancel();
    expect((await failureOf(verify(gone))).reason).toBe('CANCELLED');
  });
});

describe('an audit log failure while requests are queued', () => {
  it('fails queued requests before they reach the token', async () => {
    await fixture.create(KEYS.sign, 'ES256', { tokens: ['one'] });
    fixture.token.capacity = 1;
    const gate = fixture.token.hold('sign');
    const running = Array.from({ length: 4 }, () => sign(KEYS.sign));
    await gate.reached;
    const waiting = failureOf(sign(KEYS.sign));
    const { AuditError } = await import('../audit/entry/entry.ts');
    fixture.log.failure = new AuditError('AUDIT_UNAVAILABLE', 'disk full');
    gate.release();
    await Promise.allSettled(running);
    expect((await waiting).reason).toBe('AUDIT_UNAVAILABLE');
    expect(fixture.token.count('sign')).toBe(4);
    fixture.log.failure = undefined;
  });
});

describe('fairness between single-token and replicated keys', () => {
  it('a flood for a replicated key does not starve a single-token key', async () => {
    await fixture.create('app/both', 'ES256');
    await fixture.create('app/one', 'ES256', { tokens: ['one'] });
    for (const token of fixture.tokens) token.capacity = 1;
    const gates = fixture.tokens.map((token) => token.hold('sign'));
    const order: string[] = [];
    const flood = Array.from({ length: 60 }, () => sign('app/both').then(() => order.push('both')));
    await Promise.all(gates.map((gate) => gate.reached));
    const victim = Array.from({ length: 5 }, () => sign('app/one').then(() => order.push('one')));
    for (const gate of gates) gate.release();
    await Promise.all([...flood, ...victim]);
    expect(order.lastIndexOf('one')).toBeLessThan(40);
  });
});

describe('a faulty MAC', () => {
  it("detects the fault by computing twice, quarantines the token, and releases the other token's MAC", async () => {
    await fixture.create('app/mac', 'HS256');
    let isFirst = true;
    for (const token of fixture.tokens) {
      token.fault = ({ kind }) => {
        if (kind !== 'sign' || !isFirst) return undefined;
        isFirst = false;
        return 'wrong-bytes';
      };
    }
    const request = { key: 'app/mac', version: 0, algorithm: 'HS256', message: plaintext };
    const { mac } = await fixture.keyUse.macs.compute(callerOf(), callFor(), request);
    const outcomes = fixture.log.uses.at(-1)!.attempts!.map(({ outcome }) => outcome);
    expect(outcomes.sort()).toEqual(['mismatch', 'mismatch', 'ok', 'ok']);
    expect(fixture.tokens.flatMap((token) => token.findings)).toHaveLength(1);
    expect(await fixture.keyUse.macs.verify(callerOf(), callFor(), { ...request, mac })).toMatchObject({
      valid: true,
    });
  });
});

describe('a MAC request where only one of two computations runs', () => {
  it('fails with BUSY and reports that it is unknown whether the key was used', async () => {
    await fixture.create('app/mac', 'HS256', { tokens: ['one'] });
    let calls = 0;
    fixture.token.fault = ({ kind }) =>
      kind === 'sign' && calls++ % 2 === 1 ? { reason: 'QUEUE_FULL', performed: 'no' } : undefined;
    const failure = await failureOf(
      fixture.keyUse.macs.compute(callerOf(), callFor(), {
        key: 'app/mac',
        version: 0,
        algorithm: 'HS256',
        message: plaintext,
      }),
    );
    expect(failure).toMatchObject({ reason: 'BUSY', performed: 'unknown' });
  });
});
