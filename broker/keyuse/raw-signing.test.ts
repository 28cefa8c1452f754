import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { RAW_SIGNING_ENDED } from '../../policy/decision.ts';
import { FACTS_TYPE, TYPED_OPERATIONS, type TypedOperation } from '../../policy/operations.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { Failure } from '../common/errors/failure.ts';
import { BearerRows } from '../state/tables/bearer-rows.ts';
import type { TypedRequest } from './typed-request.ts';

/** A key named by a typed signing rule signs raw bytes only if `rawSigning` is set in the catalog. */

const RAW = `  - id: raw
    workloads: ["${API}"]
    keys: ["app/**"]
    operations: [sign]
`;
const TYPED = `  - id: typed
    workloads: ["${API}"]
    keys: ["app/**"]
    operations: [sign-jwt]
`;
const DENIED = { reason: 'POLICY_DENIED', message: 'the policy does not allow this', performed: 'no' };

let fixture: KeyUseFixture;

beforeEach(() => {
  fixture = new KeyUseFixture(['one']);
  fixture.policy = policyOf(`version: 1\nrules:\n${RAW}${TYPED}`);
});
afterEach(() => fixture.close());

function create(rawSigning: boolean, algorithm = 'ES256') {
  return fixture.administration.create({
    key: 'app/k',
    purpose: '',
    algorithms: [algorithm],
    tokens: [],
    modulusBits: 0,
    verify: '',
    rawSigning,
  });
}

const sign = (kind: 'message' | 'digest') =>
  fixture.keyUse.signing.sign(callerOf(), callFor(), {
    key: 'app/k',
    version: 0,
    algorithm: 'ES256',
    content: { kind, bytes: Buffer.alloc(32, 1) },
    der: false,
  });

describe.each(['message', 'digest'] as const)(
  'signing a raw %s with a key that a rule also uses for sign-jwt',
  (kind) => {
    it('denies raw signing with a key that also signs JWTs, without calling the token', async () => {
      await create(false);
      // The new key's self-test also counts as a signature.
      fixture.forgetWhatWas();
      expect(await failureOf(sign(kind))).toMatchObject(DENIED);
      expect(fixture.token.count('sign')).toBe(0);
    });

    it('signs caller-supplied bytes if the key was created with `rawSigning` enabled', async () => {
      const version = await create(true);
      expect(version.rawSigning).toBe(true);
      expect((await sign(kind)).signature).toHaveLength(64);
    });
  },
);

describe('a sign-jwt rule added for a key while a raw signing request is queued', () => {
  it.each([
    [false, 'denies the request'],
    [true, 'signs the request'],
  ])(
    "if the key's `rawSigning` setting (allow untyped signing as well) is %s, the broker %s",
    async (rawSigning) => {
      fixture.policy = policyOf(`version: 1\nrules:\n${RAW}`);
      await create(rawSigning);
      fixture.token.capacity = 1;
      const gate = fixture.token.hold('sign');
      const running = Array.from({ length: 4 }, () => sign('message'));
      await gate.reached;
      const waiting = sign('digest').then(
        () => 'signed',
        (error: { reason: string }) => error.reason,
      );
      fixture.policy = policyOf(`version: 1\nrules:\n${RAW}${TYPED}`, 'sha256:second');
      gate.release();
      await Promise.all(running);
      expect(await waiting).toBe(rawSigning ? 'signed' : 'POLICY_DENIED');
    },
  );
});

describe('a key that has made a typed signature', () => {
  const withoutTypedRule = () => {
    fixture.policy = policyOf(`version: 1\nrules:\n${RAW}`, 'sha256:raw');
  };
  const signTyped = (operation: TypedOperation = 'sign-jwt') =>
    fixture.keyUse.typedSigning.sign(callerOf(), callFor(), {
      operation,
      key: 'app/k',
      version: 0,
      algorithm: 'ES256',
      type: FACTS_TYPE[operation],
      bytes: 1,
      facts: {},
      build: async () => ({ content: { kind: 'message', bytes: Buffer.from('x') }, finish: (made) => made }),
    });

  it.each(TYPED_OPERATIONS)('refuses raw signing once its rule for %s is gone', async (operation) => {
    await create(false);
    const decision = { effect: 'allow', rule: 'typed', policyHash: fixture.policy.hash };
    vi.spyOn(fixture.policy, 'decide').mockReturnValue(decision);
    await signTyped(operation);
    withoutTypedRule();
    fixture.forgetWhatWas();
    expect(await failureOf(sign('message'))).toMatchObject(DENIED);
    expect(fixture.token.count('sign')).toBe(0);
    expect(fixture.log.refusals.at(-1)).toMatchObject({ detail: { why: RAW_SIGNING_ENDED } });
  });

  it('still signs raw bytes if it was created for that', async () => {
    await create(true);
    await signTyped();
    withoutTypedRule();
    expect((await sign('message')).signature).toHaveLength(64);
  });

  it('does not include a key whose typed request was denied', async () => {
    await create(false);
    expect(await failureOf(signTyped('sign-dsse'))).toMatchObject(DENIED);
    withoutTypedRule();
    expect((await sign('message')).signature).toHaveLength(64);
  });

  it('refuses raw signing while the token is still making that signature', async () => {
    await create(false);
    const gate = fixture.token.hold('sign');
    const typed = signTyped();
    await gate.reached;
    withoutTypedRule();
    const raw = failureOf(sign('message'));
    gate.release();
    await typed;
    expect(await raw).toMatchObject(DENIED);
  });

  it('refuses a raw request that was queued before, although the policy is the same', async () => {
    withoutTypedRule();
    await create(false);
    fixture.token.capacity = 1;
    const gate = fixture.token.hold('sign');
    const running = Array.from({ length: 4 }, () => sign('message'));
    await gate.reached;
    const waiting = failureOf(sign('digest'));
    await fixture.typedKeys.mark('app/k', () => false);
    gate.release();
    await Promise.allSettled(running);
    expect(await waiting).toMatchObject(DENIED);
  });

  it('makes no signature before its mark is stored, and writes nothing for later ones', async () => {
    await create(false);
    fixture.forgetWhatWas();
    const put = vi.spyOn(BearerRows.prototype, 'put').mockImplementationOnce(() => {
      throw new Error('disk I/O error');
    });
    onTestFinished(() => put.mockRestore());
    expect(await failureOf(signTyped())).toMatchObject({ reason: 'BUSY', performed: 'no' });
    expect(fixture.token.count('sign')).toBe(0);
    await Promise.all([signTyped(), signTyped()]);
    await signTyped();
    expect(put).toHaveBeenCalledTimes(2);
  });

  it.each([
    ['refuses', RAW + TYPED, 'STATE_UNAVAILABLE'],
    ['makes', RAW.replace('app/**', 'other/**') + TYPED, 'signed'],
  ])(
    "%s the first one without the cluster's database, depending on a `sign` rule",
    async (_, rules, result) => {
      await create(false);
      fixture.policy = policyOf(`version: 1\nrules:\n${rules}`);
      const put = vi.spyOn(BearerRows.prototype, 'put').mockImplementation(() => {
        throw new Failure('STATE_UNAVAILABLE', 'no database', { because: 'database-unreachable' });
      });
      onTestFinished(() => put.mockRestore());
      const outcome = signTyped().then(
        () => 'signed',
        (error: Failure) => error.reason,
      );
      expect(await outcome).toBe(result);
    },
  );
});

it('rejects raw_signing for a non-signing key', async () => {
  expect(await failureOf(create(true, 'A256GCM'))).toMatchObject({
    reason: 'REQUEST_INVALID',
    message: 'raw_signing is for keys that sign',
  });
});

describe('a sign-jwt request whose prepared content is invalidated by a policy change', () => {
  it.each(['before it is decided', 'while it waits'])(
    'denies the request if the change arrives %s',
    async (when) => {
      await create(false);
      fixture.forgetWhatWas();
      let stands = when !== 'before it is decided';
      const request = (text: string): TypedRequest => ({
        operation: 'sign-jwt',
        key: 'app/k',
        version: 0,
        algorithm: 'ES256',
        type: 'jwt',
        bytes: text.length,
        facts: {},
        isContentCurrent: () => stands,
        build: async () => ({
          content: { kind: 'message', bytes: Buffer.from(text) },
          finish: (signature) => signature,
        }),
      });
      const signTyped = (text: string) =>
        fixture.keyUse.typedSigning.sign(callerOf(), callFor(), request(text));
      if (!stands) {
        expect(await failureOf(signTyped('one'))).toMatchObject(DENIED);
        expect(fixture.token.count('sign')).toBe(0);
        return;
      }
      fixture.token.capacity = 1;
      const gate = fixture.token.hold('sign');
      const running = Array.from({ length: 4 }, (_, i) => signTyped(`running ${i}`));
      await gate.reached;
      const waiting = failureOf(signTyped('waiting'));
      stands = false;
      fixture.policy = policyOf(`version: 1\nrules:\n${RAW}${TYPED}`, 'sha256:second');
      gate.release();
      await Promise.all(running);
      expect(await waiting).toMatchObject(DENIED);
    },
  );
});
