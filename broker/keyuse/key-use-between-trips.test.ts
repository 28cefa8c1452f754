import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { CallKind } from '../../test/fakes/fake-token.ts';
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
} from '../../test/fakes/key-use-fixture.ts';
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
    keys: ["app/**"]
    operations: [sign-jwt]
`;
const GUARDED = `${JWT}    guards: [{monotonic: request.jwt.seq}]\n`;

const SECRET = Buffer.alloc(32, 7);

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
/** What the store of costs waits for before it reserves. */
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

/** What asks a token more than once: what is held up, what then must not leave any more, and whether the key ran. */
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
    what: 'a ciphertext that is opened again',
    run: (caller: Caller, call: Call) => uses.encrypt(caller, call),
    first: 'encrypt',
    second: 'decrypt',
    performed: 'yes',
  },
] as const;

/** What may come between two trips to the token, and what the caller is told of it. */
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
    when: 'the trust bundle that comes into force vouches for the caller no more (F4)',
    happens: (_call: Call, caller: Caller) => {
      caller.isDistrusted = true;
    },
    reason: 'SVID_UNTRUSTED',
  },
  { when: 'the caller goes away', happens: (call: Call) => call.cancel(), reason: 'CANCELLED' },
] as const;

function freeze(kind: FreezeKind, subject: string): void {
  fixture.freezes.put({ kind, subject, reason: 'stolen', by: 'a', since: new Date().toISOString() });
}

describe.each(TRIPS)('A6: between two trips for $what', ({ run, first, second, performed }) => {
  it.each(BETWEEN)('when $when nothing that uses the key leaves any more', async ({ happens, reason }) => {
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
  });

  it('when another policy still allows it goes on', async () => {
    const held = fixture.tokens.map((token) => token.hold(first));
    const outcome = run(callerOf(), callFor());
    await Promise.race(held.map(({ reached }) => reached));
    fixture.policy = policyOf(POLICY + JWT, 'sha256:again');
    for (const { release } of held) release();
    await outcome;
    expect(fixture.log.uses).toMatchObject([{ decision: 'allow', performed: 'yes' }]);
  });
});

describe('A6: while the store reserves what a use costs', () => {
  /** Signs, and stands still where the store is asked. */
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

  it.each(BETWEEN)('when $when nothing leaves for the token, and all is given back', async (between) => {
    const { signing, release, caller, call } = await held();
    between.happens(call, caller);
    release();
    expect(await failureOf(signing)).toMatchObject({ reason: between.reason, performed: 'no' });
    expect(count('sign')).toBe(0);
    expect(reservations()).toEqual([]);
  });

  it('when another policy still allows it, it is reserved once under that', async () => {
    const { signing, release } = await held();
    fixture.policy = policyOf(POLICY + GUARDED, 'sha256:again');
    release();
    await signing;
    expect(fixture.log.uses).toMatchObject([{ policy: 'sha256:again', performed: 'yes' }]);
    expect(reservations()).toEqual([{ value: 7, reservations: 1 }]);
  });
});

describe('a token that is lost while random bytes are drawn', () => {
  const lost = (): void => {
    for (const token of fixture.tokens)
      token.fault = ({ kind }) =>
        kind === 'random' ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
  };

  it.each([
    ['a JWT', signJwt],
    ['a data key', (caller: Caller, call: Call) => uses['data-key'](caller, call)],
  ] as const)('has not used the key for %s', async (_, run) => {
    lost();
    expect(await failureOf(run(callerOf(), callFor()))).toMatchObject({
      reason: 'TOKEN_UNREACHABLE',
      performed: 'no',
    });
    expect(fixture.log.uses).toMatchObject([{ performed: 'no' }]);
  });

  it('may have drawn them, where they are what was asked for', async () => {
    lost();
    expect(await failureOf(uses.random(callerOf(), callFor()))).toMatchObject({ performed: 'unknown' });
  });
});

describe('A20: the token of an attempt', () => {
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
  ] as const)('is not asked to %s before what it costs is reserved', async (kind, ask) => {
    await expect((async () => ask(guarded()))()).rejects.toThrow('reserved');
    expect(fixture.token.count(kind)).toBe(0);
  });

  it('is not asked when the reservation is refused', async () => {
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

  it('is not asked for other content than what was reserved', async () => {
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

  it('takes no result of an attempt that reserved nothing', () => {
    expect(() => guarded().assertReserved()).toThrow('reserved');
  });
});
