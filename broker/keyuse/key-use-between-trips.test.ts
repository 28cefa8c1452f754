// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  POLICY,
  policyOf,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import type { CallKind } from '../../test/fakes/tokens/fake-token.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Caller } from '../identity/caller.ts';
import type { FreezeKind } from '../state/freezes.ts';
import { SqliteWriter } from '../state/tables/writes.ts';
import { GuardedToken } from './guarded-token.ts';
import type { Call } from './idempotency/call.ts';
import { jwtRequest } from './typed/sign-jwt.ts';

const JWT = `
  - id: app-jwts
    workloads: ["${API}"]
    keys: ["${KEYS.sign}"]
    operations: [sign-jwt]
`;
const GUARDED = `${JWT}    guards: [{monotonic: request.jwt.seq}]\n`;

const SECRET = Buffer.alloc(32, 7);

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
/** The enforcement store awaits this before it reserves. */
let reserving: () => Promise<void>;
beforeEach(async () => {
  reserving = async () => undefined;
  fixture = new KeyUseFixture(undefined, (store) => {
    const state = new SqliteWriter(store);
    return {
      state: {
        reserve: async (...what) => {
          await reserving();
          return state.reserve(...what);
        },
        refusal: (claims) => state.refusal(claims),
        write: (writes) => state.write(writes),
      },
    };
  });
  uses = await everyUse(fixture);
  fixture.policy = policyOf(POLICY + JWT, 'sha256:jwt');
});
afterEach(() => fixture.close());

const count = (kind: CallKind): number => fixture.tokens.reduce((sum, token) => sum + token.count(kind), 0);

const signJwt = (caller: Caller, call: Call): Promise<object> => {
  const claims = Buffer.from('{"sub":"a","seq":7}');
  const input = { key: KEYS.sign, version: 0, algorithm: 'ES256', claims, lifetimeSeconds: 60, type: '' };
  return fixture.keyUse.typedSigning.sign(caller, call, jwtRequest(input, Date.now()));
};

/** Operations with several token calls: the call to hold, the call that must not follow, and whether the key was used. */
const TRIPS = [
  { what: 'a JWT', run: signJwt, first: 'random', second: 'sign', performed: 'no' },
  {
    what: 'a data key',
    run: (caller: Caller, call: Call) => uses['data-key'](caller, call),
    first: 'random',
    second: 'encrypt',
    performed: 'no',
  },
  {
    what: 'an encryption and its check',
    run: (caller: Caller, call: Call) => uses.encrypt(caller, call),
    first: 'encrypt',
    second: 'decrypt',
    performed: 'yes',
  },
] as const;

/** Events that can occur between two token calls, and the error that the caller receives. */
const BETWEEN = [
  {
    when: 'the workload is frozen',
    happens: () => freeze('workload', API),
    reason: 'CREDENTIAL_FROZEN',
  },
  {
    when: 'the trust domain is frozen',
    happens: () => freeze('trust-domain', 'example.org'),
    reason: 'CREDENTIAL_FROZEN',
  },
  {
    when: 'the key is frozen',
    happens: () => {
      for (const key of Object.values(KEYS)) freeze('key', key);
    },
    reason: 'KEY_UNUSABLE',
  },
  {
    when: 'the policy is emptied',
    happens: () => {
      fixture.policy = policyOf('version: 1\nrules: []\n', 'sha256:empty');
    },
    reason: 'POLICY_DENIED',
  },
  {
    when: 'the caller is no longer trusted',
    happens: (_call: Call, caller: Caller) => {
      caller.isDistrusted = true;
    },
    reason: 'SVID_UNTRUSTED',
  },
  { when: 'the caller cancels', happens: (call: Call) => call.cancel(), reason: 'CANCELLED' },
] as const;

function freeze(kind: FreezeKind, subject: string): void {
  fixture.freezes.put({ kind, subject, reason: 'stolen', by: 'a', since: new Date().toISOString() });
}

describe.each(TRIPS)(
  'rechecking a request between its first and second HSM calls, for $what',
  ({ run, first, second, performed }) => {
    it.each(BETWEEN)(
      'fails a request that needs two token calls, without making the second, when $when',
      async ({ happens, reason }) => {
        const held = fixture.tokens.map((token) => token.hold(first));
        const call = callFor();
        const caller = callerOf();
        const outcome = failureOf(run(caller, call));
        await Promise.race(held.map(({ reached }) => reached));
        happens(call, caller);
        for (const { release } of held) release();
        expect(await outcome).toMatchObject({ reason, performed });
        expect(count(second)).toBe(0);
        if (performed === 'yes')
          expect(fixture.log.uses).toMatchObject([{ reason, performed, attempts: [{ outcome: 'ok' }] }]);
      },
    );

    it('completes a request if the policy changes between two of its token calls and the new policy still allows it', async () => {
      const held = fixture.tokens.map((token) => token.hold(first));
      const outcome = run(callerOf(), callFor());
      await Promise.race(held.map(({ reached }) => reached));
      fixture.policy = policyOf(POLICY + JWT, 'sha256:again');
      for (const { release } of held) release();
      await outcome;
      expect(fixture.log.uses).toMatchObject([{ decision: 'allow', performed: 'yes' }]);
    });
  },
);

describe('revalidation of a request while its replay guard value is being stored', () => {
  /** Starts signing and pauses at the store's reservation. */
  async function held(caller = callerOf(), call = callFor()) {
    fixture.policy = policyOf(POLICY + GUARDED, 'sha256:guarded');
    const { promise: reached, resolve: reach } = Promise.withResolvers<void>();
    const { promise: isFree, resolve: release } = Promise.withResolvers<void>();
    reserving = () => {
      reach();
      return isFree;
    };
    const signing = signJwt(caller, call);
    await Promise.race([reached, signing]);
    return { signing, release, caller, call };
  }
  const reservations = () => fixture.store.sql('SELECT value, reservations FROM guard_number').all();

  it.each(BETWEEN)('signs nothing and releases the reservation when $when', async (between) => {
    const { signing, release, caller, call } = await held();
    between.happens(call, caller);
    release();
    expect(await failureOf(signing)).toMatchObject({ reason: between.reason, performed: 'no' });
    expect(count('sign')).toBe(0);
    expect(reservations()).toEqual([]);
  });

  it('signs and stores the guard value only once if the policy is reloaded and still allows the request', async () => {
    const { signing, release } = await held();
    fixture.policy = policyOf(POLICY + GUARDED, 'sha256:again');
    release();
    await signing;
    expect(fixture.log.uses).toMatchObject([{ policy: 'sha256:again', performed: 'yes' }]);
    expect(reservations()).toEqual([{ value: 7, reservations: 1 }]);
  });
});

describe('a token failure while drawing random bytes', () => {
  const lost = (): void => {
    for (const token of fixture.tokens)
      token.fault = ({ kind }) =>
        kind === 'random' ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
  };

  it.each([
    ['a JWT', signJwt],
    ['a data key', (caller: Caller, call: Call) => uses['data-key'](caller, call)],
  ] as const)(
    'fails %s with TOKEN_UNREACHABLE, and tells the caller and the audit log that the key was not used',
    async (_, run) => {
      lost();
      expect(await failureOf(run(callerOf(), callFor()))).toMatchObject({
        reason: 'TOKEN_UNREACHABLE',
        performed: 'no',
      });
      expect(fixture.log.uses).toMatchObject([{ performed: 'no' }]);
    },
  );

  it('returns an error with `performed: unknown`, because the token may have generated the bytes', async () => {
    lost();
    expect(await failureOf(uses.random(callerOf(), callFor()))).toMatchObject({ performed: 'unknown' });
  });
});

describe('GuardedToken', () => {
  const reserved: Buffer[] = [];
  const guarded = () =>
    new GuardedToken(
      fixture.token,
      () => undefined,
      (content) => {
        reserved.push(Buffer.from(content()));
      },
      true,
    );
  const operation = { object: 1, algorithm: 'ES256', data: new Uint8Array(32) } as const;

  it.each([
    ['sign', (token: GuardedToken) => token.sign(operation, callFor())],
    ['encrypt', (token: GuardedToken) => token.encrypt(1, SECRET, SECRET, callFor())],
    [
      'decrypt',
      (token: GuardedToken) =>
        token.decrypt(
          { object: 1, algorithm: 'A256GCM', iv: SECRET, sealed: SECRET, associatedData: SECRET },
          callFor(),
        ),
    ],
  ] as const)(
    "refuses to %s until the request's replay guard values have been reserved",
    async (kind, ask) => {
      await expect((async () => ask(guarded()))()).rejects.toThrow('reserved');
      expect(fixture.token.count(kind)).toBe(0);
    },
  );

  it('does not call the token if a replay guard rejects the request', async () => {
    const token = new GuardedToken(
      fixture.token,
      () => undefined,
      () => {
        throw new Failure('POLICY_DENIED', 'the number must increase');
      },
      true,
    );
    token.reserve(() => SECRET);
    await expect((async () => token.sign(operation, callFor()))()).rejects.toThrow(
      'the number must increase',
    );
    expect(fixture.token.calls).toEqual([]);
  });

  it('reserves replay guard values again whenever the content to sign changes', async () => {
    const contents = [SECRET, Buffer.alloc(32, 8)];
    const asked: Uint8Array[] = [];
    const stop = (): never => {
      throw new Error('far enough');
    };
    const token = new GuardedToken(fixture.token, stop, (content) => void asked.push(content()), true);
    for (const content of contents) {
      token.reserve(() => content);
      await expect((async () => token.sign(operation, callFor()))()).rejects.toThrow('far enough');
    }
    expect(asked).toEqual(contents);
  });

  it('throws at its final check if the operation never reserved its replay guard values', () => {
    expect(() => guarded().assertReserved()).toThrow('reserved');
  });
});
