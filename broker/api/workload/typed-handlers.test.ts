import { describe, expect, test } from 'vitest';
import { ROOT } from '../../../test/fakes/certificates/certificate-fixture.ts';
import { callerOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { Failure } from '../../common/errors/failure.ts';
import { Call } from '../../keyuse/idempotency/call.ts';
import type { TypedRequest } from '../../keyuse/typed-request.ts';
import { codec } from '../../proto/codec.ts';
import { type TypedKeyUse, typedHandlers } from './typed-handlers.ts';

const API = 'spiffe://example.org/ns/payments/sa/api';
const CALLER = callerOf(API);
const LOG = { origin: 'example.org/log', leafIndex: 3 };

/** A key use stub that records requests and returns a fixed result. */
class RecordingKeyUse {
  readonly signed: TypedRequest[] = [];
  readonly refused: { operation: string; key: string; reason: string }[] = [];
  readonly profiles: string[] = [];
  readonly #mayAsk: boolean;

  constructor(mayAsk: boolean) {
    this.#mayAsk = mayAsk;
  }

  readonly typedSigning: TypedKeyUse['typedSigning'] = {
    mayRequest: () => this.#mayAsk,
    sign: async (_caller, _call, request) => {
      this.signed.push(request);
      return { result: Buffer.from('result'), version: 2, leafIndex: LOG.leafIndex };
    },
    refuse: async (_caller, _call, { operation, key }, failure) => {
      this.refused.push({ operation, key, reason: failure.reason });
      throw failure;
    },
  };

  readonly once: TypedKeyUse['once'] = () => (_caller, _call, _request, run) => run();

  run(method: 'SignJwt' | 'SignCertificate' | 'SignDsse', request: object): Promise<Uint8Array> {
    const handlers = typedHandlers(
      this,
      {
        profileOf: (id) => {
          this.profiles.push(id);
          return id === 'shop.ca' ? { ...ROOT, id, keyPrefix: 'shop' } : undefined;
        },
        notBeforeOf: (spiffeId, key) => (`${spiffeId} ${key}` === `${API} dated` ? 'now' : 'none'),
        now: () => 5000,
      },
      () => LOG,
    );
    const payload = codec<object, object>(`lastmile.v1.${method}Request`).encode(request);
    return handlers[method](CALLER, new Call(performance.now() + 60_000), payload);
  }
}

describe('typed signing handlers', () => {
  test('builds JWT claims using the broker time', async () => {
    const keyUse = new RecordingKeyUse(true);
    const answer = await keyUse.run('SignJwt', {
      key: 'k',
      version: 4,
      claims: Buffer.from('{"sub":"a"}'),
      lifetimeSeconds: 60,
    });
    expect(codec<object, object>('lastmile.v1.SignJwtResponse').decode(answer)).toMatchObject({
      jwt: 'result',
      version: 2,
      log: LOG,
    });
    expect(keyUse.signed).toMatchObject([
      { operation: 'sign-jwt', key: 'k', version: 4, facts: { sub: 'a', iat: 5n, exp: 65n } },
    ]);
    expect(keyUse.refused).toEqual([]);
  });

  test('sets `nbf` from the policy unless the request overrides it', async () => {
    const keyUse = new RecordingKeyUse(true);
    const claims = Buffer.from('{}');
    await keyUse.run('SignJwt', { key: 'dated', claims, lifetimeSeconds: 60 });
    await keyUse.run('SignJwt', { key: 'dated', claims, lifetimeSeconds: 60, notBefore: 'none' });
    await keyUse.run('SignJwt', { key: 'k', claims, lifetimeSeconds: 60 });
    await keyUse.run('SignJwt', { key: 'k', claims, lifetimeSeconds: 60, notBefore: 'now' });
    expect(keyUse.signed.map(({ facts }) => facts['nbf'])).toEqual([5n, undefined, undefined, 5n]);
  });

  test.each([
    ['SignJwt', 'sign-jwt', { claims: Buffer.from('{"a":'), lifetimeSeconds: 1 }],
    ['SignDsse', 'sign-dsse', { payloadType: 'application/vnd.in-toto+json', payload: Buffer.from('{') }],
    ['SignCertificate', 'sign-certificate', { profile: 'none', csr: Buffer.from('0') }],
  ] as const)('rejects and audits a malformed %s request', async (method, operation, request) => {
    const keyUse = new RecordingKeyUse(true);
    await expect(keyUse.run(method, { key: 'k', ...request })).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(keyUse.refused).toEqual([{ operation, key: 'k', reason: 'REQUEST_INVALID' }]);
    expect(keyUse.signed).toEqual([]);
  });

  test.each([
    ['SignJwt', { claims: Buffer.from('{"a":'), lifetimeSeconds: 0 }],
    ['SignDsse', { payloadType: 'application/vnd.in-toto+json', payload: Buffer.alloc(500_000, '[') }],
    ['SignCertificate', { profile: 'none', csr: Buffer.from('0') }],
  ] as const)('denies an unauthorised %s request before parsing its content', async (method, request) => {
    const keyUse = new RecordingKeyUse(false);
    await expect(keyUse.run(method, { key: 'k', ...request })).rejects.toMatchObject({
      reason: 'POLICY_DENIED',
    });
    expect(keyUse.refused).toHaveLength(1);
    expect(keyUse.profiles).toEqual([]);
    expect(keyUse.signed).toEqual([]);
  });

  test("restricts a tenant's certificate profile to that tenant's keys", async () => {
    const keyUse = new RecordingKeyUse(true);
    const request = { profile: 'shop.ca', publicKey: {} };
    await keyUse.run('SignCertificate', { key: 'shop/ca', ...request });
    await expect(keyUse.run('SignCertificate', { key: 'bank/ca', ...request })).rejects.toThrow('profile');
    expect(keyUse.signed).toHaveLength(1);
  });

  test('rejects a certificate request with an unknown profile and no CSR or public key', async () => {
    const keyUse = new RecordingKeyUse(true);
    await expect(keyUse.run('SignCertificate', { key: 'k', profile: 'p' })).rejects.toBeInstanceOf(Failure);
    expect(keyUse.profiles).toEqual(['p']);
  });
});
