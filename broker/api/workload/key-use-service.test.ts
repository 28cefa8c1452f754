import { createPublicKey, hash, verify } from 'node:crypto';
import { calculateJwkThumbprint } from 'jose';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { formatEntry } from '../../../test/fakes/audit/entry-text.ts';
import { ANNA, actingFor, BEN, withCredential } from '../../../test/fakes/identity/attested.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  isSettled,
  KeyUseFixture,
  OTHER,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { KeyUseMethod } from '../../base/methods.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import { codec } from '../../proto/codec.ts';
import { unavailable } from '../../state/cluster/obstacle-failures.ts';
import { holdFailure } from '../../state/tables/absence-rows.ts';
import { wireStatus } from '../wire/status.ts';
import { keyUseHandlers } from './key-use-service.ts';

type Reply = Readonly<Record<string, unknown>>;

const MESSAGE = Buffer.from('a message');
let fixture: KeyUseFixture;
let handlers: ReturnType<typeof keyUseHandlers>;
let receipt: string | undefined;
let failures: Failure[];

beforeEach(() => {
  fixture = new KeyUseFixture();
  receipt = 'a receipt';
  failures = [];
  handlers = keyUseHandlers(fixture.keyUse, {
    origin: fixture.log.origin,
    getReceipt: async () => receipt,
    getEntry: async (leaf) => {
      const entry = fixture.log.entries[leaf];
      const place = { leaf, time: '2026-03-01T12:00:00.000Z', salt: '', seq: 0, prev: '' };
      return entry === undefined ? undefined : Buffer.from(formatEntry(entry, place));
    },
  });
});
afterEach(() => fixture.close());

const encode = (name: string, value: object): Buffer =>
  codec<object, object>(`lastmile.v1.${name}`).encode(value);
const decode = (name: string, bytes: Uint8Array): Reply =>
  codec<object, Record<string, unknown>>(`lastmile.v1.${name}`).decode(bytes);

async function ask(
  method: Exclude<KeyUseMethod, 'SignStream' | 'GetTrail'>,
  request: object,
  caller = callerOf(),
): Promise<Reply> {
  const bytes = await handlers[method](caller, callFor(), encode(`${method}Request`, request));
  return decode(`${method}Response`, bytes);
}

async function stream(request: object, deadline = performance.now() + 10_000): Promise<[Reply, Call[]]> {
  const calls: Call[] = [];
  const bytes = await handlers.signStream(
    callerOf(),
    (until) => {
      const call = callFor(until - performance.now());
      calls.push(call);
      return call;
    },
    deadline,
    encode('SignStreamRequest', request),
    (error) => {
      failures.push(error);
      return error;
    },
  );
  return [decode('SignStreamResponse', bytes), calls];
}

describe('Sign', () => {
  it('returns a raw or DER signature with the key version and audit log reference', async () => {
    await fixture.create('app/k', 'ES256');
    const { pem } = await ask('GetPublicKey', { key: 'app/k' });
    const publicKey = createPublicKey(pem as string);
    const request = { key: 'app/k', algorithm: 'ES256', message: MESSAGE };
    const raw = await ask('Sign', request);
    const der = await ask('Sign', { ...request, signatureFormat: 1 });
    expect(raw).toMatchObject({ version: 1, log: { origin: fixture.log.origin } });
    expect(
      verify('sha256', MESSAGE, { key: publicKey, dsaEncoding: 'ieee-p1363' }, raw['signature'] as Buffer),
    ).toBe(true);
    expect(
      verify('sha256', MESSAGE, { key: publicKey, dsaEncoding: 'der' }, der['signature'] as Buffer),
    ).toBe(true);
    for (const [signature, signatureFormat, valid] of [
      [raw['signature'], 0, true],
      [der['signature'], 1, true],
      [raw['signature'], 1, false],
    ] as const) {
      expect(await ask('Verify', { ...request, signature, signatureFormat })).toMatchObject({
        valid,
        version: 1,
      });
    }
  });

  describe('with a checksum list', () => {
    const manifest = Buffer.from(`${hash('sha256', MESSAGE)}  a\n`);
    const whole = { key: 'app/k', algorithm: 'ES256', message: MESSAGE, manifest };
    const named = { ...whole, manifest: hash('sha256', manifest, 'buffer') };
    const UNKNOWN = { reason: 'REQUEST_INVALID', message: expect.stringContaining('send the whole list') };
    beforeEach(() => fixture.create('app/k', 'ES256'));

    it('takes a request that names its list for a retry of one that held it', async () => {
      const requestId = Buffer.alloc(16, 1);
      const first = await ask('Sign', { ...whole, requestId });
      expect(first).toMatchObject({ manifestKept: true });
      expect(await ask('Sign', { ...named, requestId })).toEqual(first);
    });

    it('keeps no list of a refused request', async () => {
      await failureOf(ask('Sign', { ...whole, key: 'app/absent' }));
      expect(await failureOf(ask('Sign', named))).toMatchObject(UNKNOWN);
    });

    it("does not find another workload's list", async () => {
      await ask('Sign', whole);
      expect(await failureOf(ask('Sign', named, callerOf(OTHER)))).toMatchObject(UNKNOWN);
    });

    it('keeps no list that is over the limit', async () => {
      const response = await ask('Sign', { ...whole, manifest: Buffer.alloc(512 * 1024 + 1) });
      expect(response).toMatchObject({ manifestKept: false });
    });
  });

  it('accepts an empty message, but rejects an empty digest or missing content', async () => {
    await fixture.create('app/k', 'ES256');
    const request = { key: 'app/k', algorithm: 'ES256' };
    expect((await failureOf(ask('Sign', request))).message).toBe('neither message nor digest is given');
    const empty = await ask('Sign', { ...request, message: Buffer.alloc(0) });
    expect(
      await ask('Verify', { ...request, message: Buffer.alloc(0), signature: empty['signature'] }),
    ).toMatchObject({ valid: true });
    expect((await failureOf(ask('Sign', { ...request, digest: Buffer.alloc(0) }))).message).toContain(
      'digest must be',
    );
  });

  it('rejects an unknown signature format', async () => {
    await fixture.create('app/k', 'ES256');
    const request = { key: 'app/k', algorithm: 'ES256', message: MESSAGE, signatureFormat: 2 };
    expect(await failureOf(ask('Sign', request))).toMatchObject({
      reason: 'REQUEST_INVALID',
      performed: 'no',
    });
  });
});

describe('key use handlers', () => {
  it('rejects malformed protobuf on every unary method without calling a token', async () => {
    for (const method of Object.keys(handlers) as (keyof typeof handlers)[]) {
      if (method === 'signStream') continue;
      const failure = await failureOf(handlers[method](callerOf(), callFor(), Buffer.from([0x80])));
      expect(failure, method).toMatchObject({ reason: 'REQUEST_INVALID', performed: 'no' });
    }
    expect(fixture.tokens.flatMap((token) => token.calls)).toEqual([]);
  });

  it('round-trips encryption, data keys and MACs, and generates random bytes', async () => {
    await fixture.create('app/box', 'A256GCM');
    await fixture.create('app/mac', 'HS256');
    const associatedData = Buffer.from('row 1');
    const { ciphertext } = await ask('Encrypt', { key: 'app/box', plaintext: MESSAGE, associatedData });
    expect(await ask('Decrypt', { key: 'app/box', ciphertext, associatedData })).toMatchObject({
      plaintext: MESSAGE,
      version: 1,
    });
    const { wrapped, plaintext } = await ask('GenerateDataKey', { key: 'app/box', associatedData });
    expect(await ask('Decrypt', { key: 'app/box', ciphertext: wrapped, associatedData })).toMatchObject({
      plaintext,
    });
    const authentic = { key: 'app/mac', algorithm: 'HS256', message: MESSAGE };
    const { mac } = await ask('Mac', authentic);
    expect(await ask('VerifyMac', { ...authentic, mac })).toMatchObject({ valid: true });
    expect(await ask('VerifyMac', { ...authentic, mac: Buffer.alloc(32) })).toMatchObject({ valid: false });
    expect((await ask('GenerateRandom', { length: 48 }))['random']).toHaveLength(48);
  });

  it.each(['hex', 'base64', 'base64url'])('names %s in place of bytes, and calls no token', async (form) => {
    await fixture.create('app/k', 'ES512');
    await fixture.create('app/mac', 'HS256');
    await fixture.create('app/box', 'A256GCM');
    const text = Buffer.from(hash(form === 'hex' ? 'sha256' : 'sha384', MESSAGE, form));
    const calls = fixture.tokens.flatMap((token) => token.calls).length;
    for (const [method, request, reason] of [
      ['Sign', { key: 'app/k', digest: text }, 'REQUEST_INVALID'],
      ['Sign', { key: 'app/k', algorithm: 'ES256', digest: text }, 'REQUEST_INVALID'],
      ['Verify', { key: 'app/k', digest: text, signature: Buffer.alloc(132) }, 'REQUEST_INVALID'],
      ['Verify', { key: 'app/k', message: MESSAGE, signature: text }, 'REQUEST_INVALID'],
      ['VerifyMac', { key: 'app/mac', message: MESSAGE, mac: text }, 'REQUEST_INVALID'],
      ['Decrypt', { key: 'app/box', ciphertext: text, raw: { version: 1 } }, 'REQUEST_INVALID'],
      ['Decrypt', { key: 'app/box', ciphertext: text }, 'CIPHERTEXT_REJECTED'],
    ] as const) {
      const message = expect.stringContaining('is text, such as hex or base64');
      expect(await failureOf(ask(method, request))).toMatchObject({ reason, message });
    }
    expect(fixture.tokens.flatMap((token) => token.calls)).toHaveLength(calls);
  });

  it('lists only the keys that the caller may use', async () => {
    await fixture.create('app/k', 'ES256');
    await fixture.create('treasury/k', 'ES256');
    expect(await ask('ListKeys', {})).toMatchObject({
      keys: [
        {
          key: 'app/k',
          activeVersion: 1,
          purpose: 'sign',
          algorithms: ['ES256'],
          operations: ['sign', 'verify'],
        },
      ],
    });
    expect((await ask('ListKeys', {}, callerOf(OTHER)))['keys']).toEqual([]);
  });
});

describe('GetPublicKey', () => {
  it('returns the PEM, JWK and thumbprint', async () => {
    await fixture.create('app/k', 'ES256');
    for (const all of [false, true]) {
      const found = await ask('GetPublicKey', { key: 'app/k', all });
      const jwk = JSON.parse(found['jwk'] as string);
      expect(jwk).toMatchObject({ kty: 'EC', crv: 'P-256', kid: found['kid'], alg: 'ES256' });
      expect(found['pem']).toMatch(/^-----BEGIN PUBLIC KEY-----[^-]+-----END PUBLIC KEY-----\n$/);
      expect(found['otherJwks']).toEqual([]);
    }
  });

  it('returns every JWK of a key whose material differs per token, but every PEM block only if the request sets `all`', async () => {
    await fixture.create('app/k', 'Ed25519');
    const found = await ask('GetPublicKey', { key: 'app/k', all: true });
    const jwk = JSON.parse(found['jwk'] as string);
    expect(jwk).toMatchObject({ kty: 'OKP', crv: 'Ed25519', kid: found['kid'], alg: 'Ed25519' });
    const others = (found['otherJwks'] as string[]).map((text) => JSON.parse(text));
    expect(others).toHaveLength(1);
    expect(others[0].x).not.toBe(jwk.x);
    expect(JSON.stringify([jwk, others])).not.toContain('"d"');
    const blocks = (found['pem'] as string).match(
      /-----BEGIN PUBLIC KEY-----[^-]+-----END PUBLIC KEY-----\n/g,
    )!;
    expect(blocks.map((pem) => createPublicKey(pem).export({ format: 'jwk' }).x)).toEqual([
      jwk.x,
      others[0].x,
    ]);
    expect(await ask('GetPublicKey', { key: 'app/k' })).toEqual({ ...found, pem: blocks[0] });
  });

  it('returns an ML-DSA key as an RFC 9964 JWK whose thumbprint matches jose', async () => {
    await fixture.create('app/k', 'ML-DSA-65', { tokens: ['one'] });
    const { jwk, kid } = await ask('GetPublicKey', { key: 'app/k' });
    const key = JSON.parse(jwk as string);
    expect(key).toEqual({ kty: 'AKP', alg: 'ML-DSA-65', pub: expect.any(String), kid });
    expect(Buffer.from(key.pub, 'base64url')).toHaveLength(1952);
    expect(kid).toBe(await calculateJwkThumbprint(key));
  });

  it('returns a single JWK for a key created on one token', async () => {
    await fixture.create('app/k', 'Ed25519', { tokens: ['two'] });
    expect((await ask('GetPublicKey', { key: 'app/k' }))['otherJwks']).toEqual([]);
  });

  it('rejects a symmetric key', async () => {
    await fixture.create('app/mac', 'HS256');
    expect((await failureOf(ask('GetPublicKey', { key: 'app/mac' }))).reason).toBe('REQUEST_INVALID');
  });
});

describe('SignStream', () => {
  const sign = { key: 'app/k', algorithm: 'ES256', message: MESSAGE };

  it('echoes the request ID in both results and errors', async () => {
    await fixture.create('app/k', 'ES256');
    const [signed] = await stream({ requestId: 'r1', sign });
    expect(signed).toMatchObject({ requestId: 'r1', signed: { version: 1 } });
    const [refused] = await stream({ requestId: 'r2', sign: { ...sign, key: 'treasury/k' } });
    expect(refused).toMatchObject({
      requestId: 'r2',
      error: { code: 7, message: 'the policy does not allow this' },
    });
    expect((await stream({ requestId: 'r3' }))[0]).toMatchObject({ requestId: 'r3', error: { code: 3 } });
    expect(failures.map(({ reason }) => reason)).toEqual(['POLICY_DENIED', 'REQUEST_INVALID']);
  });

  it('uses the earlier of the message and stream deadlines', async () => {
    await fixture.create('app/k', 'ES256');
    vi.useFakeTimers({ toFake: ['performance'] });
    onTestFinished(() => void vi.useRealTimers());
    const end = performance.now() + 5_000;
    const [, [unlimited]] = await stream({ requestId: 'r', sign }, end);
    const [, [longer]] = await stream({ requestId: 'r', sign, timeoutMs: 60_000 }, end);
    const [, [shorter]] = await stream({ requestId: 'r', sign, timeoutMs: 1_000 }, end);
    expect([unlimited!.deadline, longer!.deadline, shorter!.deadline]).toEqual([end, end, end - 4_000]);
  });

  it.each(['', 'x'.repeat(65)])('fails the stream on the invalid request ID %j', async (requestId) => {
    expect((await failureOf(stream({ requestId, sign }))).reason).toBe('REQUEST_INVALID');
  });

  it('reports the cause of an internal error to the operator but not to the caller', async () => {
    await fixture.create('app/k', 'ES256');
    const cause = new Error('a secret detail');
    for (const token of fixture.tokens) token.fault = () => ({ throws: cause });
    const [reply] = await stream({ requestId: 'r', sign });
    expect(reply).toMatchObject({ error: { code: 13, message: 'internal error' } });
    expect(JSON.stringify(reply)).not.toContain('secret');
    expect(failures).toMatchObject([{ reason: 'INTERNAL', cause }]);
  });
});

describe('GetReceipt', () => {
  const receiptOf = (leafIndex: number, caller = callerOf()) => ask('GetReceipt', { leafIndex }, caller);

  it('returns a receipt only to the workload named in the audit entry, and hides whether other entries exist', async () => {
    await fixture.create('app/k', 'ES256');
    const { log } = await ask('Sign', { key: 'app/k', algorithm: 'ES256', message: MESSAGE });
    const { leafIndex } = log as { leafIndex: number };
    const found = await receiptOf(leafIndex);
    expect(found['receipt']).toBe('a receipt');
    expect(JSON.parse(Buffer.from(found['entry'] as Uint8Array).toString())).toMatchObject({ subject: API });
    const failures = [await failureOf(receiptOf(leafIndex, callerOf(OTHER))), await failureOf(receiptOf(99))];
    for (const failure of failures) {
      expect(failure).toMatchObject({ reason: 'POLICY_DENIED', message: 'the policy does not allow this' });
    }
    expect(fixture.log.refusals.map(({ operation }) => operation)).toEqual(['get-receipt', 'get-receipt']);
  });

  it('returns the entry of a use that succeeded after a failed attempt', async () => {
    const { leafIndex } = await fixture.log.append({
      kind: 'key-use',
      subject: API,
      operation: 'sign',
      decision: 'allow',
      performed: 'yes',
      attempts: [{ token: 'a', outcome: 'failed', ckr: 'CKR_DEVICE_ERROR', performed: 'no', micros: 1 }],
    });
    expect(String((await receiptOf(leafIndex))['entry'])).toContain('CKR_DEVICE_ERROR');
  });

  it('returns the receipt of a delegated key use only to a caller acting on behalf of the same subject', async () => {
    const all = [undefined, actingFor(ANNA), actingFor(BEN)];
    for (const attested of all) {
      const { leafIndex } = await fixture.log.append({
        kind: 'key-use',
        subject: API,
        attested,
        operation: 'sign',
        decision: 'allow',
        performed: 'yes',
      });
      for (const shown of all) {
        const asked = receiptOf(leafIndex, shown && withCredential(callerOf(), shown));
        if (shown === attested) expect((await asked)['receipt']).toBe('a receipt');
        else expect((await failureOf(asked)).reason).toBe('POLICY_DENIED');
      }
    }
  });

  it('rejects a caller with an expired SVID', async () => {
    await fixture.create('app/k', 'ES256');
    await ask('Sign', { key: 'app/k', algorithm: 'ES256', message: MESSAGE });
    expect((await failureOf(receiptOf(0, callerOf(API, 0)))).reason).toBe('SVID_EXPIRED');
  });

  it('returns TOKEN_UNREACHABLE when no checkpoint can be signed', async () => {
    await fixture.create('app/k', 'ES256');
    await ask('Sign', { key: 'app/k', algorithm: 'ES256', message: MESSAGE });
    receipt = undefined;
    expect((await failureOf(receiptOf(0))).reason).toBe('TOKEN_UNREACHABLE');
  });
});

describe('the key set', () => {
  const key = 'app/k';
  const getSet = (more = {}, caller = callerOf()) =>
    ask('GetPublicKey', { key, withPrevious: true, ...more }, caller);
  const jwks = async () => JSON.parse((await getSet()).keySet).keys;
  const change = (version: number, state: string) =>
    fixture.catalog.changeStates([fixture.catalog.find(key, version)], state);

  it.each([
    ['active', 2],
    ['suspended', 1],
    ['deactivated', 2],
    ['compromised', 1],
    ['destroy-scheduled', 1],
  ])('with a previous version that is %s has %i keys', async (state, count) => {
    await fixture.create(key, 'ES256');
    await fixture.administration.prepareNext(key, []);
    await change(2, 'active');
    await change(1, state);
    expect(await jwks()).toHaveLength(count);
  });

  it('changes neither the other fields nor what the caller acknowledges', async () => {
    await fixture.create(key, 'ES256');
    await fixture.administration.prepareNext(key, []);
    const caller = callerOf();
    const { keySet: _added, ...others } = await getSet({}, caller);
    expect(others).toEqual({ ...(await ask('GetPublicKey', { key }, caller)) });
    expect(fixture.consumers.unawareOf(key, 2, 1).workloads).toEqual([API]);
    await getSet({ withNext: true }, caller);
    expect(fixture.consumers.unawareOf(key, 2, 1).workloads).toEqual([]);
    expect(await jwks()).toHaveLength(2);
  });

  it("has each token's Ed25519 key, without `alg`", async () => {
    await fixture.create(key, 'Ed25519', { tokens: fixture.tokens.map(({ name }) => name) });
    expect((await jwks()).map(({ alg }) => alg)).toEqual([undefined, undefined]);
  });

  it('is empty once the only version is compromised', async () => {
    await fixture.create(key, 'ES256');
    await change(1, 'compromised');
    expect(await jwks()).toEqual([]);
  });

  it('loses a key that is compromised under another name, as does a waiting watcher', async () => {
    await fixture.create(key, 'ES256');
    const version = fixture.catalog.find(key, 1);
    const objects = version.objects.map((object) => ({ ...object, ckaId: 'ff' }));
    const alias = { ...version, name: 'old/k', id: 'old/k#1', objects };
    await fixture.catalog.add(alias);
    const { cursor } = await ask('WatchKeys', { keys: [key] });
    const watching = ask('WatchKeys', { keys: [key], cursor });
    expect(await isSettled(watching)).toBe(false);
    const compromised = await fixture.catalog.restrict(alias, 'compromised');
    expect(await isSettled(watching)).toBe(true);
    expect(await watching).toMatchObject({ keys: [{ versions: [{ state: 'compromised', jwks: [] }] }] });
    expect(await jwks()).toEqual([]);
    await fixture.catalog.changeStates([compromised], 'destroyed');
    await fixture.catalog.reload();
    expect(await jwks()).toEqual([]);
  });

  it('is refused for a pinned version, a key that does not sign, and an unknown or forbidden key', async () => {
    await fixture.create(key, 'ES256');
    await fixture.create('app/box', 'A256GCM');
    await change(1, 'suspended');
    await expect(getSet({ version: 1 })).rejects.toThrow('do not name a version');
    await expect(getSet({ key: 'app/box' })).rejects.toThrow('only a signing key');
    await expect(getSet({ key: 'app/none' })).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
    await expect(getSet({}, callerOf('spiffe://example.org/stranger'))).rejects.toMatchObject({
      reason: 'POLICY_DENIED',
    });
  });
});

it.each([
  ['Decrypt', 100, 'CIPHERTEXT_REJECTED', '`open`'],
  ['Decrypt', 70_000, 'REQUEST_INVALID', '`open`'],
  ['ReEncrypt', 70_000, 'REQUEST_INVALID', '`rewrap`'],
])('%s names the right call for an envelope of %i bytes', async (method, bytes, reason, call) => {
  await fixture.create('app/box', 'A256GCM');
  const ciphertext = Buffer.concat([Buffer.from('lastmile-envelope-v4\n')], bytes);
  const failure = await failureOf(ask(method, { key: 'app/box', ciphertext }));
  expect(failure).toMatchObject({ reason, message: expect.stringContaining(call) });
});

describe("an error's cause", () => {
  /** Returns what a unary call and a stream both send. */
  async function refusalOf(key: string) {
    const request = { key, algorithm: 'ES256', message: MESSAGE };
    const [{ error }] = await stream({ requestId: 'r', sign: request });
    const [unary, streamed] = [wireStatus(await failureOf(ask('Sign', request))), error].map(
      ({ code, message, details }) => ({
        code,
        message,
        ...codec('google.rpc.ErrorInfo').decode(details[0].value),
      }),
    );
    expect(streamed).toEqual(unary);
    return unary;
  }

  it.each([
    ['member-absent', holdFailure([{ origin: 'secret-member' }])],
    ['database-unreachable', unavailable({ cause: 'database-unreachable', message: 'secret-host:5432' })],
    ['state-unwritable', unavailable({ cause: 'replica-unwritable', message: '/secret/state.db' })],
  ])('reaches a workload as the code %s, without names', async (cause, failure) => {
    await fixture.create('app/k', 'ES256');
    vi.spyOn(fixture.keyUse.callerValidator, 'rejectionReason').mockReturnValue(failure);
    const refusal = await refusalOf('app/k');
    expect(refusal.metadata).toEqual({ cause, performed: 'no' });
    expect(JSON.stringify(refusal)).not.toContain('secret');
  });

  it('does not tell an unknown key from a forbidden one, even if that is frozen', async () => {
    await fixture.create('app/k', 'ES256');
    await fixture.create('forbidden/k', 'ES256');
    vi.spyOn(fixture.freezes, 'isFrozen').mockImplementation((kind) => kind === 'key');
    expect((await refusalOf('app/k')).metadata.cause).toBe('frozen');
    const forbidden = await refusalOf('forbidden/k');
    expect(forbidden.metadata).toEqual({ performed: 'no' });
    expect(await refusalOf('forbidden/none')).toEqual(forbidden);
    expect(await refusalOf('app/none')).toEqual(forbidden);
  });
});
