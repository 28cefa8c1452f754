// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { AdapterReason } from '../../hsm-adapters/adapter.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  POLICY,
  policyOf,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import type { FakeToken, TokenFault } from '../../test/fakes/tokens/fake-token.ts';
import type { FreezeKind } from '../state/freezes.ts';
import type { Call } from './idempotency/call.ts';

const message = { kind: 'message', bytes: Buffer.from('sign this') } as const;

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(async () => {
  vi.restoreAllMocks();
  vi.useRealTimers();
  await fixture.close();
});

const sign = (call: Call = callFor(), caller = callerOf(), algorithm = 'ES256') =>
  fixture.keyUse.signing.sign(caller, call, {
    key: 'app/k',
    version: 0,
    algorithm,
    content: message,
    der: false,
  });

/** Injects `fault` into the first `times` sign calls on any token. */
function failFirst(times: number, fault: TokenFault): FakeToken[] {
  const asked: FakeToken[] = [];
  for (const token of fixture.tokens) {
    token.fault = ({ kind }) => {
      if (kind !== 'sign') return undefined;
      asked.push(token);
      return asked.length <= times ? fault : undefined;
    };
  }
  return asked;
}

const attemptsLogged = () =>
  fixture.log.uses.map(({ attempts }) =>
    attempts!.map(({ outcome, performed, reason }) => ({ outcome, performed, reason })),
  );

const AGAIN: Readonly<Record<AdapterReason, boolean>> = {
  REQUEST_INVALID: true,
  CIPHERTEXT_REJECTED: false,
  KEY_UNUSABLE: true,
  KEY_MISSING_ON_TOKEN: true,
  TOKEN_LOGIN_BLOCKED: true,
  SESSION_LOST: true,
  SESSION_LIMIT: true,
  QUEUE_FULL: true,
  TOKEN_UNREACHABLE: true,
  OPERATION_UNSUPPORTED: true,
  INVARIANT_BROKEN: true,
  DEADLINE_EXCEEDED: false,
  CANCELLED: false,
};

describe.each(Object.entries(AGAIN) as [AdapterReason, boolean][])(
  'a token that fails with %s',
  (reason, again) => {
    it.each(['no', 'unknown'] as const)(
      `after a token error, the request is ${again ? 'retried once on the other token' : 'not retried'} (operation performed: %s)`,
      async (performed) => {
        await fixture.create('app/k', 'ES256');
        const asked = failFirst(1, { reason, performed, ckr: 'CKR_DEVICE_ERROR' });
        const failed = { outcome: 'failed', performed, reason };
        if (again) {
          await sign();
          expect(new Set(asked).size).toBe(2);
          expect(attemptsLogged()).toEqual([
            [failed, { outcome: 'ok', performed: 'yes', reason: undefined }],
          ]);
          expect(fixture.log.uses[0]).toMatchObject({ performed: 'yes', decision: 'allow' });
          expect(fixture.log.uses[0]!.attempts![0]!.ckr).toBe('CKR_DEVICE_ERROR');
        } else {
          const failure = await failureOf(sign());
          expect(failure.performed).toBe(performed);
          expect(failure.message).not.toContain('CKR_');
          expect(new Set(asked).size).toBe(1);
          expect(attemptsLogged()).toEqual([[failed]]);
          expect(fixture.log.uses[0]).toMatchObject({ reason: failure.reason, performed, decision: 'allow' });
        }
      },
    );
  },
);

describe('token failover', () => {
  it.each([
    ['no', 'no', 'no'],
    ['unknown', 'no', 'unknown'],
    ['no', 'unknown', 'unknown'],
    ['unknown', 'unknown', 'unknown'],
  ] as const)(
    'stops after two failed attempts, and reports whether the key was used (first attempt: %s, second: %s, reported: %s)',
    async (first, second, told) => {
      await fixture.create('app/k', 'ES256');
      const performed = [first, second];
      let asked = 0;
      for (const token of fixture.tokens) {
        token.fault = () => ({ reason: 'SESSION_LOST', performed: performed[asked++]! });
      }
      expect(await failureOf(sign())).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: told });
      expect(asked).toBe(2);
      expect(attemptsLogged()).toEqual([
        [first, second].map((each) => ({ outcome: 'failed', performed: each, reason: 'SESSION_LOST' })),
      ]);
      expect(fixture.log.uses[0]!.performed).toBe(told);
    },
  );

  it('retries on the same token if it is the only one', async () => {
    await fixture.create('app/k', 'ES256', { tokens: ['two'] });
    failFirst(1, { reason: 'SESSION_LOST', performed: 'no' });
    await sign();
    expect(fixture.tokens.map((token) => token.count('sign'))).toEqual([0, 2]);
  });

  it('retries on another token even if the first looks healthier', async () => {
    await fixture.create('app/k', 'ES256');
    const [preferred, other] = fixture.tokens as [FakeToken, FakeToken];
    other.setState('degraded');
    failFirst(1, { reason: 'SESSION_LOST', performed: 'no' });
    await sign();
    expect([preferred.count('sign'), other.count('sign')]).toEqual([1, 1]);
  });

  it('does not retry if the deadline passed during the first attempt', async () => {
    await fixture.create('app/k', 'ES256');
    const call = callFor();
    for (const token of fixture.tokens) {
      token.fault = () => {
        vi.spyOn(performance, 'now').mockReturnValue(call.deadline + 1);
        return { reason: 'SESSION_LOST', performed: 'unknown' };
      };
    }
    expect((await failureOf(sign(call))).performed).toBe('unknown');
    expect(fixture.tokens.reduce((sum, token) => sum + token.count('sign'), 0)).toBe(1);
  });

  it('does not retry after a key freeze, but audits the first attempt', async () => {
    await fixture.create('app/k', 'ES256');
    for (const token of fixture.tokens) {
      token.fault = () => {
        freeze('key', 'app/k');
        return { reason: 'SESSION_LOST', performed: 'unknown' };
      };
    }
    expect(await failureOf(sign())).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'unknown' });
    expect(attemptsLogged()[0]).toHaveLength(1);
  });

  it('does not retry on another token if a rate limit was added during the first attempt, and audits that attempt', async () => {
    await fixture.create('app/k', 'ES256');
    for (const token of fixture.tokens) {
      token.fault = () => {
        const limited = POLICY.replace(
          '  - id: app-random',
          '    limits: [{max: 1, per: 1h, by: key}]\n  - id: app-random',
        );
        fixture.policy = policyOf(limited, 'sha256:limited');
        return { reason: 'SESSION_LOST', performed: 'unknown' };
      };
    }
    expect(await failureOf(sign())).toMatchObject({ reason: 'BUSY', performed: 'unknown' });
    expect(attemptsLogged()[0]).toHaveLength(1);
    expect(fixture.log.uses[0]).toMatchObject({ reason: 'BUSY', performed: 'unknown' });
  });

  it('does not retry an unexpected error, and reveals its details only in the log', async () => {
    await fixture.create('app/k', 'ES256');
    const asked = failFirst(1, { throws: Object.assign(new Error('CKR_PIN_INCORRECT'), { code: 7 }) });
    expect(await failureOf(sign())).toMatchObject({
      reason: 'INTERNAL',
      message: 'internal error',
      performed: 'unknown',
    });
    expect(asked).toHaveLength(1);
    expect(JSON.stringify(fixture.lines)).toContain('CKR_PIN_INCORRECT');
    expect(fixture.log.uses[0]).toMatchObject({ reason: 'INTERNAL', performed: 'unknown' });
  });
});

it('stops using a key on a token that reports it missing, and keeps using it on the other token', async () => {
  await fixture.create('app/k', 'ES256');
  const [loser, other] = fixture.tokens as [FakeToken, FakeToken];
  loser.fault = () => ({ reason: 'KEY_MISSING_ON_TOKEN', performed: 'no' });
  while (loser.count('sign') === 0) await sign();
  expect(fixture.keys.bindings('app/k#1').map(({ token }) => token)).toEqual([other]);
  expect(fixture.keys.isRefuted(loser, 'app/k#1')).toBe(true);
  for (let i = 0; i < 4; i++) await sign();
  expect(loser.count('sign')).toBe(1);
});

describe('a signature that does not verify', () => {
  it.each(['ES256', 'ES384', 'ES512', 'Ed25519', 'ML-DSA-65', 'ML-DSA-87', 'RS256', 'PS256'])(
    'withholds a bad %s signature, quarantines the token, and fails over',
    async (algorithm) => {
      await fixture.create('app/k', algorithm);
      const [liar, honest] = [failFirst(1, 'wrong-bytes'), fixture.tokens];
      const { signature } = await sign(callFor(), callerOf(), algorithm);
      const verified = await fixture.keyUse.verification.verify(callerOf(), callFor(), {
        key: 'app/k',
        version: 0,
        algorithm,
        content: message,
        signature,
        der: false,
      });
      expect(verified.valid).toBe(true);
      expect(attemptsLogged()).toEqual([
        [
          { outcome: 'mismatch', performed: 'yes', reason: undefined },
          { outcome: 'ok', performed: 'yes', reason: undefined },
        ],
      ]);
      expect(liar[0]!.findings).toEqual(['a signature of app/k#1 does not verify']);
      expect(liar[0]!.state).toBe('blocked');
      expect(honest.filter(({ state }) => state === 'ready')).toHaveLength(1);
      expect(fixture.log.of('token')).toMatchObject([
        { operation: 'quarantine', decision: 'deny', detail: { token: liar[0]!.info.serial } },
      ]);
      expect(fixture.lines.some(({ level }) => level === 'error')).toBe(true);
    },
  );

  it('returns INTERNAL and quarantines both tokens if both signatures are bad', async () => {
    await fixture.create('app/k', 'ES256');
    failFirst(2, 'wrong-bytes');
    expect(await failureOf(sign())).toMatchObject({ reason: 'INTERNAL', performed: 'yes' });
    expect(fixture.tokens.map(({ state }) => state)).toEqual(['blocked', 'blocked']);
    expect(fixture.log.uses).toMatchObject([{ reason: 'INTERNAL', performed: 'yes' }]);
    expect(fixture.log.uses[0]!.output).toBeUndefined();
  });

  it('rejects a signature of the wrong length', async () => {
    await fixture.create('app/k', 'ES256');
    failFirst(2, 'short');
    expect((await failureOf(sign())).performed).toBe('yes');
  });

  it('skips verification with `verify: never`', async () => {
    await fixture.create('app/k', 'ES256', { verify: 'never' });
    failFirst(1, 'wrong-bytes');
    expect((await sign()).signature).toHaveLength(64);
    expect(fixture.tokens.every(({ state }) => state === 'ready')).toBe(true);
  });

  it('with `verify: sampled`, the bad signature is detected only if its request is among those sampled for verification', async () => {
    await fixture.create('app/k', 'ES256', { verify: 'sampled' });
    failFirst(2, 'wrong-bytes');
    await sign();
    fixture.isSampled = true;
    await sign();
    expect(attemptsLogged()[1]![0]!.outcome).toBe('mismatch');
  });

  it('withholds the signature if the verifier is unavailable', async () => {
    await fixture.create('app/k', 'ES256');
    await fixture.verifier.close();
    const failure = await failureOf(sign());
    expect(failure.reason).toBe('INTERNAL');
    expect(failure.performed).not.toBe('no');
    expect(fixture.log.uses[0]!.output).toBeUndefined();
  });
});

describe('final checks before a token call', () => {
  /** Saturates the only token, and queues one more request. */
  async function waiting(call = callFor(), caller = callerOf()) {
    await fixture.create('app/k', 'ES256', { tokens: ['one'] });
    fixture.token.capacity = 1;
    const gate = fixture.token.hold('sign');
    const running = Array.from({ length: 4 }, () => sign());
    await gate.reached;
    const outcome = failureOf(sign(call, caller));
    outcome.catch(() => undefined);
    await vi.waitUntil(() => fixture.pool.waiting === 1, { interval: 1, timeout: 30_000 });
    return {
      outcome,
      finish: async () => {
        gate.release();
        await Promise.allSettled(running);
      },
    };
  }

  const neverReached = (reason: string): void => {
    expect(fixture.token.count('sign')).toBe(4);
    expect(fixture.log.refusals).toMatchObject([{ reason, performed: 'no', attempts: [] }]);
  };

  it.each([
    ['workload', API, 'CREDENTIAL_FROZEN'],
    ['trust-domain', 'example.org', 'CREDENTIAL_FROZEN'],
    ['credential', 'ab'.repeat(32), 'CREDENTIAL_FROZEN'],
    ['key', 'app/k', 'KEY_UNUSABLE'],
    ['token', 'one', 'TOKEN_UNREACHABLE'],
  ] as const)('stops a queued request if its %s is frozen', async (kind, subject, reason) => {
    const { outcome, finish } = await waiting();
    freeze(kind, subject);
    await finish();
    expect(await outcome).toMatchObject({ reason, performed: 'no' });
    neverReached(reason);
  });

  it('stops a queued request if its SVID expires', async () => {
    const { outcome, finish } = await waiting(callFor(), callerOf(API, Date.now() + 60_000));
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 60_000 });
    await finish();
    expect((await outcome).reason).toBe('SVID_EXPIRED');
    neverReached('SVID_EXPIRED');
  });

  it('stops a queued request that a new policy denies', async () => {
    const { outcome, finish } = await waiting();
    fixture.policy = policyOf('version: 1\nrules: []\n', 'sha256:second');
    await finish();
    expect(await outcome).toMatchObject({
      reason: 'POLICY_DENIED',
      message: 'the policy does not allow this',
    });
    neverReached('POLICY_DENIED');
  });

  it('never sends a request to a token if it arrives already cancelled or past its deadline', async () => {
    await fixture.create('app/k', 'ES256');
    const cancelled = callFor();
    cancelled.cancel();
    expect(await failureOf(sign(cancelled))).toMatchObject({ reason: 'CANCELLED', performed: 'no' });
    expect(await failureOf(sign(callFor(0)))).toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'no' });
    expect(fixture.tokens.map((token) => token.count('sign'))).toEqual([0, 0]);
    expect(fixture.log.refusals).toHaveLength(2);
  });

  it('stops a queued request that the caller cancels', async () => {
    const call = callFor();
    const { outcome, finish } = await waiting(call);
    call.cancel();
    await finish();
    expect((await outcome).reason).toBe('CANCELLED');
    neverReached('CANCELLED');
  });

  it('fails a queued request at its deadline while the token is still busy', async () => {
    vi.useFakeTimers({ toFake: ['performance'] });
    const { outcome, finish } = await waiting(callFor(5000));
    vi.advanceTimersByTime(5001);
    expect(await outcome).toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'no' });
    neverReached('DEADLINE_EXCEEDED');
    await finish();
  });

  it('completes queued requests that a new policy still allows', async () => {
    await fixture.create('app/k', 'ES256', { tokens: ['one'] });
    fixture.token.capacity = 1;
    const gate = fixture.token.hold('sign');
    const all = Array.from({ length: 6 }, () => sign());
    await gate.reached;
    fixture.policy = policyOf(
      (await import('../../test/fakes/key-use/key-use-fixture.ts')).POLICY,
      'sha256:second',
    );
    gate.release();
    expect(await Promise.all(all)).toHaveLength(6);
  });
});

function freeze(kind: FreezeKind, subject: string): void {
  fixture.freezes.put({ kind, subject, reason: 'drill', by: 'alice', since: 'now' });
}
