import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AdapterError, DeviceRefusal, MessageTooLong } from '../../hsm-adapters/adapter.ts';
import { callerOf, callFor, failureOf, KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['a', 'b', 'c']);
});
afterEach(() => fixture.close());

const message = Buffer.alloc(3000);
const sign = () =>
  fixture.keyUse.signing.sign(callerOf(), callFor(), {
    key: 'app/k',
    version: 0,
    algorithm: 'Ed25519',
    content: { kind: 'message', bytes: message },
    der: false,
  });
const signCrl = (publicKey: Uint8Array) =>
  fixture.keyUse.ownSigning.sign({
    operation: 'sign-crl',
    version: fixture.catalog.find('app/k', 0)!,
    jose: 'Ed25519',
    publicKey,
    message,
    detail: {},
  });

function limit(...tokens: readonly FakeToken[]): void {
  for (const token of tokens) {
    Object.assign(token, { settings: { profile: 'generic', overrides: { maxMessageBytes: 2048 } } });
    vi.spyOn(token, 'sign').mockImplementation((operation) =>
      Promise.reject(new MessageTooLong(operation, 2048)),
    );
  }
}

describe('a message above a device’s limit', () => {
  it('is signed on the one token that accepts its size, without trying the others', async () => {
    await fixture.create('app/k', 'Ed25519');
    limit(...fixture.tokens.slice(0, 2));
    for (let i = 0; i < 6; i++) await sign();
    expect(fixture.log.uses.flatMap(({ attempts }) => attempts!.map(({ token }) => token))).toEqual(
      Array(6).fill('serial-c'),
    );
  });

  it('refuses to sign a message or CRL that is too large for every token, and states the size limit', async () => {
    const { objects } = await fixture.create('app/k', 'Ed25519');
    limit(...fixture.tokens);
    for (const signing of [sign, () => signCrl(objects[0]!.publicKey)])
      expect(await failureOf(signing())).toMatchObject({
        reason: 'OPERATION_UNSUPPORTED',
        performed: 'no',
        message: expect.stringMatching(/3000 bytes.*at most 2048.*ES256/),
      });
  });

  it('routes a CRL to a replica of the same key on a token without the limit', async () => {
    const version = await fixture.create('app/k', 'Ed25519', { tokens: ['a'] });
    const [original] = version.objects;
    for (const token of fixture.tokens.slice(1)) {
      token.restore(fixture.token);
      await fixture.catalog.addReplica(fixture.catalog.find('app/k', 0)!, original!, token.info.serial);
      await fixture.keys.selfTestAll(token);
    }
    fixture.forgetWhatWas();
    limit(...fixture.tokens.slice(0, 2));
    for (let i = 0; i < 3; i++) await signCrl(original!.publicKey);
    expect(fixture.tokens[2]!.count('sign')).toBe(3);
  });
});

describe('an unknown PKCS#11 return code', () => {
  const fault = { reason: 'INVARIANT_BROKEN', performed: 'unknown', ckr: '0x80000004' } as const;

  it('fails over to another token, and opens no circuit breaker if every token returns the code', async () => {
    await fixture.create('app/k', 'Ed25519');
    const refusal = new DeviceRefusal('SESSION_LIMIT', new AdapterError(fault.reason, 'C_Sign', fault));
    const refusing = vi.spyOn(fixture.token, 'sign').mockRejectedValue(refusal);
    for (let i = 0; i < 6; i++) await sign();
    expect(refusing).toHaveBeenCalled();
    for (const token of fixture.tokens) vi.spyOn(token, 'sign').mockRejectedValue(refusal);
    for (let i = 0; i < 12; i++)
      expect(await failureOf(sign())).toMatchObject({ reason: 'BUSY', performed: 'unknown' });
    expect(fixture.tokens.map((token) => fixture.pool.load(token).circuit)).toEqual(Array(3).fill('closed'));
  });

  it('makes a key unusable on the token if returned during its self-test, without concluding that the key is missing or replaced', async () => {
    const { id } = await fixture.create('app/k', 'Ed25519');
    fixture.token.fault = () => fault;
    fixture.token.login();
    await fixture.keys.settled();
    expect(fixture.keys.report(fixture.token).unusable.has(id)).toBe(true);
    expect(fixture.keys.isRefuted(fixture.token, id)).toBe(false);
  });
});
