// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { logEvidenceOf } from '../../../test/fakes/audit/log-evidence.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { scheduleClock } from '../../../test/fakes/key-use/schedule-clock.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { gapsIn } from '../../audit/history/log-gaps.ts';
import { destructionAlarms } from '../../server/status/destructions.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { AcceptedReadRows } from '../../state/tables/accepted-read-rows.ts';
import { DestructionRows } from '../../state/tables/destruction-rows.ts';
import { KeyLifecycle } from '../lifecycle/key-lifecycle.ts';
import { Destructions, type DestructionsOptions } from './destructions.ts';

const KEY = 'app/box';
const ALICE = 'spiffe://example.org/human/alice';
const HOUR = 3_600_000;
/** The default waiting period. */
const WAIT = 30 * 24 * HOUR;
const asked = { key: KEY, version: 1, abandoned: 0, by: ALICE, reason: 'a year old' };
const { signal } = new AbortController();

let fixture: KeyUseFixture;
let options: DestructionsOptions;
let destructions: Destructions;
let now = 0;
let uncertaintyMs = 0;
let unseenMs = 0;
/** The number of encryption entries in the audit log. */
let encrypted: number;
let gaps = [];
let ciphertext: Uint8Array;

beforeEach(async () => {
  now = 1_800_000_000_000;
  vi.useFakeTimers({ now, toFake: ['setTimeout', 'clearTimeout', 'Date'] });
  uncertaintyMs = 0;
  unseenMs = 0;
  encrypted = 0;
  gaps = [];
  fixture = new KeyUseFixture();
  const { catalog, keys, freezes, encryptions, log: audit, store } = fixture;
  const made = (i: number) =>
    ({
      operation: 'encrypt',
      version: 1,
      subject: 'a',
      time: '',
      output: { sha256: `${i}`.padEnd(43, 'A') },
    }) as Entry;
  options = {
    store: asPort(new DestructionRows(store)),
    acceptedReads: asPort(new AcceptedReadRows(store)),
    catalog,
    keys,
    freezes,
    lifecycle: new KeyLifecycle(catalog, keys),
    encryptions,
    terms: () => undefined,
    audit,
    reader: {
      versionUses: async () => [],
      origin: 'here',
      queries: () => ({ page: async () => ({ entries: [] }) }),
      history: { start: async () => ({}), gaps: async () => gaps },
      queryPage: async ({ reason, isVisible, operation }) => {
        const entries = [
          ...Array.from({ length: encrypted }, (_, i) => made(i)),
          ...audit.uses.filter((use) => use.reason),
        ];
        if (operation === 'verify-mac')
          entries.push(...audit.uses.map((use) => ({ ...use, reason: use.reason ?? '' })));
        const found = entries.filter((entry) => entry.reason === reason && isVisible(entry));
        return {
          entries: found.map((entry) => ({ entry: { time: '', ...entry } })),
          continueBefore: undefined,
        };
      },
    },
    clock: scheduleClock(
      () => now,
      () => uncertaintyMs,
      () => unseenMs,
    ),
    log: () => undefined,
  };
  await fixture.create(KEY, 'A256GCM');
  await fixture.create('app/other', 'ES256');
  const request = {
    key: KEY,
    version: 0,
    algorithm: '',
    plaintext: Buffer.of(1),
    associatedData: Buffer.of(),
  };
  ({ ciphertext } = await fixture.keyUse.encryption.encrypt(callerOf(), callFor(), request));
  await bring('deactivated');
  await open();
});
afterEach(async () => {
  await destructions.close();
  vi.useRealTimers();
  await fixture.close();
});

const stateOf = (key = KEY) => fixture.catalog.find(key, 1)?.state;
const bring = async (state: 'deactivated' | 'compromised', key = KEY): Promise<void> => {
  await fixture.catalog.changeStates([fixture.catalog.find(key, 1)!], state);
};
/** Whether each token has the key. */
const held = (key = KEY): readonly boolean[] => {
  const { objects } = fixture.catalog.find(key, 1)!;
  return objects.map(({ tokenSerial, ckaId }) => fixture.tokenOf(tokenSerial).objects.includes(ckaId));
};
const problem = (): string | undefined => destructions.list()[0]?.problem;
const alarms = () => destructionAlarms(destructions, now);
/** Advances the clock and lets due work finish. */
async function pass(ms: number): Promise<void> {
  now += ms;
  await vi.advanceTimersByTimeAsync(15_000);
  for (let turn = 0; turn < 200; turn++) await new Promise((resolve) => setImmediate(resolve));
}
/** Runs `act` once: during the ciphertext count, or just before the audit entry for this state or token. */
function meanwhile(when: string, act: () => Promise<unknown>): void {
  const { queryPage } = options.reader;
  const { append } = fixture.log;
  let isDone = false;
  const reach = async (...places: readonly unknown[]): Promise<void> => {
    if (isDone || !places.includes(when)) return;
    isDone = true;
    await act();
  };
  vi.spyOn(options.reader, 'queryPage').mockImplementation(async (...query) => {
    if (query[0].decision === 'allow') await reach('counted');
    return queryPage(...query);
  });
  vi.spyOn(fixture.log, 'append').mockImplementation(async (entry) => {
    await reach(entry.detail?.['state'], entry.detail?.['token']);
    return append.call(fixture.log, entry);
  });
}
async function open(): Promise<void> {
  Object.assign(options, logEvidenceOf(options));
  fixture.refusedDecryptions = options.refusedDecryptions;
  destructions = await Destructions.open(options);
}
/** Simulates a broker restart. */
async function restart(): Promise<void> {
  await destructions.close();
  await open();
  await pass(0);
}

describe('scheduled destruction of a key version', () => {
  it('refuses while a signed JWT is still valid, unless the version is compromised', async () => {
    const signer = { ...asked, key: 'app/other' };
    const use = { operation: 'sign-jwt', generation: 0, token: '', uses: 1, unexpiring: 0, pinnedAt: '' };
    options.reader.versionUses = async () => [{ ...signer, ...use, expiresAt: now + 1 }];
    await bring('deactivated', signer.key);
    await expect(destructions.check(signer, signal)).rejects.toThrow('is valid until');
    await bring('compromised', signer.key);
    await destructions.check(signer, signal);
  });

  it('waits 30 days, then destroys the version on every token and audits each step', async () => {
    await destructions.check(asked, signal);
    expect((await destructions.begin(asked)).state).toBe('destroy-scheduled');
    expect(destructions.list()).toMatchObject([{ key: KEY, dueAt: now + WAIT, problem: '' }]);
    fixture.log.entries.length = 0;
    await pass(WAIT - 1);
    expect([stateOf(), held(), fixture.log.size]).toEqual(['destroy-scheduled', [true, true], 0]);
    await pass(1);
    expect([stateOf(), held(), await options.store.all()]).toEqual(['destroyed', [false, false], []]);
    expect(fixture.catalog.find(KEY, 1)?.objects).toHaveLength(2);
    const entries = fixture.log.of('method');
    expect(
      entries.map(({ performed, detail }) => [performed, detail?.['state'] ?? detail?.['token']]),
    ).toEqual(
      ['destroying', 'serial-one', 'serial-two', 'destroyed'].flatMap((of) => [
        ['unknown', of],
        ['yes', of],
      ]),
    );
    for (const { key, operation, detail } of entries)
      expect([key, operation, detail?.['by'], detail?.['why']]).toEqual([
        KEY,
        'Admin.DestroyKeyVersion',
        ALICE,
        'a year old',
      ]);
    expect(held('app/other')).toEqual([true, true]);
  });

  it("counts the waiting period from the majority's time at a member whose slow clock is outvoted", async () => {
    const behindMs = 100_000 * HOUR;
    options.clock.outvotedByMs = () => -behindMs;
    uncertaintyMs = Number.POSITIVE_INFINITY;
    await destructions.begin(asked);
    options.clock.outvotedByMs = () => undefined;
    uncertaintyMs = 0;
    await pass(behindMs);
    expect(stateOf()).toBe('destroy-scheduled');
  });

  it("destroys the version after the delay that the policy sets, but not while the system clock's accuracy is unknown", async () => {
    await destructions.close();
    const terms = { id: 'a', publication: undefined, destroyAfterMs: HOUR } as ReturnType<
      typeof options.terms
    >;
    destructions = await Destructions.open({ ...options, terms: () => terms });
    await destructions.begin(asked);
    uncertaintyMs = Number.POSITIVE_INFINITY;
    await pass(HOUR);
    expect([stateOf(), problem()]).toEqual(['destroy-scheduled', 'the clock is uncertain']);
    uncertaintyMs = 0;
    await pass(0);
    expect(stateOf()).toBe('destroyed');
  });

  it.each([
    { kind: 'key', subject: KEY, state: 'destroy-scheduled', left: [true, true] },
    { kind: 'token', subject: 'one', state: 'destroying', left: [true, false] },
  ])('pauses while the $kind is frozen', async ({ kind, subject, state, left }) => {
    const freeze = { kind, subject, reason: '', by: '', since: '' };
    await destructions.begin(asked);
    await fixture.freezes.put(freeze);
    await pass(WAIT);
    expect([stateOf(), held(), problem()]).toEqual([state, left, `${kind} ${subject} is frozen`]);
    const commands = commandsOf(await expectAlarm('key-change-frozen', alarms()));
    expect(commands[0]).toEqual(['unfreeze', kind, subject, '--reason', 'advised']);
    expect(commands.flat().includes('resume')).toBe(state === 'destroy-scheduled');
    await fixture.freezes.lift(freeze);
    await pass(0);
    expect([stateOf(), held()]).toEqual(['destroyed', [false, false]]);
  });

  it.each([
    { kind: 'key', subject: KEY, when: 'counted', state: 'destroy-scheduled', left: [true, true] },
    { kind: 'key', subject: KEY, when: 'destroying', state: 'destroy-scheduled', left: [true, true] },
    { kind: 'key', subject: KEY, when: 'serial-one', state: 'destroying', left: [true, true] },
    { kind: 'token', subject: 'one', when: 'serial-one', state: 'destroying', left: [true, false] },
  ])(
    'pauses a destruction that is already due while the $kind is frozen, then completes it (freeze timing: $when)',
    async (row) => {
      const { kind, subject, when, state, left } = row;
      const freeze = { kind, subject, reason: '', by: '', since: '' };
      await destructions.begin(asked);
      meanwhile(when, () => fixture.freezes.put(freeze));
      await pass(WAIT);
      expect([stateOf(), held(), problem()]).toEqual([state, left, `${kind} ${subject} is frozen`]);
      await fixture.freezes.lift(freeze);
      await pass(HOUR);
      expect([stateOf(), held()]).toEqual(['destroyed', [false, false]]);
    },
  );

  it('postpones a destruction by the time that the broker has not seen pass', async () => {
    await destructions.begin(asked);
    unseenMs = 52 * WAIT;
    await pass(53 * WAIT - 1);
    expect(stateOf()).toBe('destroy-scheduled');
    expect(problem()).toMatch(`postponed until ${new Date(now + 1).toISOString()}`);
    await pass(1);
    expect(stateOf()).toBe('destroyed');
  });

  it('keeps the whole waiting period of a destruction scheduled while the clock was behind', async () => {
    uncertaintyMs = 52 * WAIT;
    await destructions.begin(asked);
    expect(destructions.list()).toMatchObject([{ isFutureDated: true }]);
    uncertaintyMs = 0;
    await pass(53 * WAIT - 1);
    expect(stateOf()).toBe('destroy-scheduled');
    await pass(1);
    expect(stateOf()).toBe('destroyed');
  });

  it('leaves the version intact after a cancellation', async () => {
    await destructions.begin(asked);
    await options.lifecycle.change('resume', KEY, 1);
    await pass(WAIT);
    expect([stateOf(), held(), await options.store.all()]).toEqual(['deactivated', [true, true], []]);
  });

  it.each([
    { when: 'counted', entries: 0 },
    { when: 'destroying', entries: 2 },
  ])(
    'keeps the key on all tokens if a destruction that is already due is cancelled (cancellation timing: $when)',
    async ({ when, entries }) => {
      await destructions.begin(asked);
      fixture.log.entries.length = 0;
      meanwhile(when, () => options.lifecycle.change('resume', KEY, 1));
      await pass(WAIT);
      await pass(0);
      expect([stateOf(), held(), await options.store.all()]).toEqual(['deactivated', [true, true], []]);
      expect(fixture.keys.bindings(`${KEY}#1`)).toHaveLength(2);
      expect(fixture.log.size).toBe(entries);
    },
  );

  it.each(['counted', 'destroying'])(
    'restarts the wait if a destruction that is already due is cancelled and rescheduled (timing: %s)',
    async (when) => {
      await destructions.begin(asked);
      meanwhile(when, async () => {
        await options.lifecycle.change('resume', KEY, 1);
        await destructions.begin({ ...asked, reason: 'again' });
      });
      await pass(WAIT);
      await pass(0);
      expect([stateOf(), held()]).toEqual(['destroy-scheduled', [true, true]]);
      expect(destructions.list()).toMatchObject([{ reason: 'again', dueAt: now + WAIT }]);
    },
  );

  it('waits for the new date if a destruction that was already due is cancelled and scheduled again', async () => {
    const { catalog } = fixture;
    const other = { ...asked, key: 'app/other' };
    await bring('deactivated', 'app/other');
    await destructions.begin(asked);
    await destructions.begin(other);
    // Reschedule the second due version while the audit log is scanned for the first.
    meanwhile('counted', async () => {
      await options.lifecycle.change('resume', 'app/other', 1);
      await destructions.begin(other);
    });
    await pass(WAIT);
    expect(stateOf()).toBe('destroyed');
    expect([stateOf('app/other'), held('app/other')]).toEqual(['destroy-scheduled', [true, true]]);
    expect(destructions.list()).toMatchObject([{ key: 'app/other', by: ALICE, dueAt: now + WAIT }]);
    // The same applies if the broker crashed before it stored the new schedule.
    now += WAIT;
    await catalog.changeStates([catalog.find('app/other', 1)!], 'deactivated');
    await catalog.changeStates([catalog.find('app/other', 1)!], 'destroy-scheduled');
    await restart();
    expect([stateOf('app/other'), held('app/other')]).toEqual(['destroy-scheduled', [true, true]]);
    expect(destructions.list()).toMatchObject([{ by: 'lastmile', dueAt: now + WAIT }]);
  });

  it('refuses to destroy a version that ciphertexts still need, unless the operator confirms exactly how many will be lost', async () => {
    encrypted = 3;
    for (const abandoned of [0, 2, 4])
      expect(await failureOf(destructions.check({ ...asked, abandoned }, signal))).toMatchObject({
        reason: 'CONFLICT',
        message: expect.stringMatching(/^3 ciphertexts .*keys outstanding app\/box@1/),
      });
    await destructions.check({ ...asked, abandoned: 3 }, signal);
    await destructions.begin({ ...asked, abandoned: 3 });
    // One more encryption was in flight when the version was disabled.
    encrypted = 4;
    await pass(WAIT);
    expect([stateOf(), held()]).toEqual(['destroy-scheduled', [true, true]]);
    expect(problem()).toContain('4 ciphertexts would be lost');
    // The check scans the entire audit log, so it is retried rarely.
    const read = vi.spyOn(options.sharedUses, 'outstanding');
    for (let looks = 0; looks < 20; looks++) await pass(15_000);
    expect(read.mock.calls.length).toBeLessThan(5);
    expect(problem()).toContain('4 ciphertexts would be lost');
    encrypted = 3;
    await pass(HOUR);
    expect(stateOf()).toBe('destroyed');
  });

  it("refuses to destroy an active version or one of the broker's own keys", async () => {
    await fixture.create('lastmile/log', 'Ed25519');
    expect(await failureOf(destructions.check({ ...asked, key: 'app/other' }, signal))).toMatchObject({
      reason: 'CONFLICT',
    });
    for (const change of [
      destructions.check({ ...asked, key: 'lastmile/log' }, signal),
      destructions.begin({ ...asked, key: 'lastmile/log' }),
    ])
      expect(await failureOf(change)).toMatchObject({ reason: 'REQUEST_INVALID' });
  });
});

describe('destruction on each token', () => {
  it('completes when an offline token returns, even after a broker restart', async () => {
    const [one, two] = fixture.tokens as [(typeof fixture.tokens)[0], (typeof fixture.tokens)[0]];
    await destructions.begin(asked);
    two.setState('down');
    await pass(WAIT);
    expect([stateOf(), held(), problem()]).toEqual(['destroying', [false, true], 'token two is down']);
    await expectAlarm('key-change-token-down', alarms());
    // A token that is already done is not checked again.
    one.setState('down');
    await restart();
    two.login();
    await fixture.keys.settled();
    await pass(0);
    expect([stateOf(), held()]).toEqual(['destroyed', [false, false]]);
  });

  it("marks a key version on a lost token as destroyed once an operator removes that token from the key's replicas", async () => {
    const { catalog, token } = fixture;
    await fixture.create('app/alone', 'ES256', { tokens: ['one'] });
    await bring('deactivated', 'app/alone');
    await destructions.begin({ ...asked, key: 'app/alone' });
    token.knownSerial = undefined;
    await pass(WAIT);
    expect(problem()).toMatch(/^no configured token has serial serial-one; .*keys take-off serial-one/);
    await expectAlarm('key-change-token-missing', alarms());
    const { taken } = await catalog.takeOff('serial-one', ['app/alone']);
    expect(taken).toMatchObject([{ id: 'app/alone#1', objects: [] }]);
    await pass(0);
    expect(stateOf('app/alone')).toBe('destroyed');
  });

  it('does not destroy a different object with the same CKA_ID', async () => {
    const { ckaId } = fixture.catalog.find(KEY, 1)!.objects[0]!;
    await destructions.begin(asked);
    fixture.token.replaceKey(ckaId);
    await pass(WAIT);
    expect([stateOf(), held()]).toEqual(['destroying', [true, false]]);
    expect(problem()).toContain('a different object has its CKA_ID on token one and was not destroyed');
    await expectAlarm('key-change-blocked', alarms());
    const { size } = fixture.log;
    await pass(HOUR);
    expect(fixture.log.size).toBe(size);
    fixture.token.remove(ckaId);
    await pass(0);
    expect(stateOf()).toBe('destroyed');
  });

  it.each(['since', 'before'])(
    'does not mark a key destroyed just because the token finds no keys at all (keys last self-tested %s the current login)',
    async (when) => {
      const hidden = fixture.catalog.all().map(({ objects }) => objects[0]!.ckaId);
      await destructions.begin(asked);
      for (const ckaId of hidden) fixture.token.remove(ckaId);
      if (when === 'before') fixture.token.login();
      await fixture.keys.settled();
      await pass(WAIT);
      expect([stateOf(), problem()]).toEqual([
        'destroying',
        expect.stringContaining('finds none of its keys'),
      ]);
    },
  );

  it("reports a token's refusal, and backs off to avoid flooding the audit log", async () => {
    await destructions.begin(asked);
    const refusal = { reason: 'KEY_UNUSABLE', performed: 'no', ckr: 'CKR_ACTION_PROHIBITED' } as const;
    fixture.token.fault = ({ kind }) => (kind === 'destroy' ? refusal : undefined);
    await pass(WAIT);
    expect([stateOf(), held()]).toEqual(['destroying', [true, false]]);
    expect(problem()).toContain('CKR_ACTION_PROHIBITED');
    expect(fixture.log.of('method').find(({ performed }) => performed === 'no')).toMatchObject({
      reason: 'KEY_UNUSABLE',
    });
    const { size } = fixture.log;
    for (let looks = 0; looks < 20; looks++) await pass(15_000);
    expect(fixture.log.size - size).toBeLessThan(10);
    expect(problem()).toContain('CKR_ACTION_PROHIBITED');
    fixture.token.fault = () => undefined;
    await pass(HOUR);
    expect([stateOf(), held()]).toEqual(['destroyed', [false, false]]);
  });

  it('completes after a crash between destroying the object and auditing the result', async () => {
    await destructions.begin(asked);
    // The object is destroyed, but nothing after that is audited.
    let isLost = false;
    const { destroyBound } = fixture.token.administration;
    fixture.token.administration.destroyBound = async (...bound) => {
      await destroyBound(...bound);
      isLost = true;
      fixture.token.setState('down');
      throw new Error('the broker has ended');
    };
    await pass(WAIT);
    expect([isLost, stateOf(), held()]).toEqual([true, 'destroying', [false, false]]);
    fixture.token.login();
    await fixture.keys.settled();
    await restart();
    expect(stateOf()).toBe('destroyed');
    expect(fixture.log.of('method').filter(({ detail }) => detail?.['found'] === 'nothing')).toHaveLength(2);
  });
});

it('recreates a lost destruction schedule with the full cancellation period', async () => {
  await bring('compromised');
  await destructions.begin({ ...asked, abandoned: 5 });
  new DestructionRows(fixture.store).end(KEY, 1);
  await pass(WAIT);
  expect(destructions.list()).toMatchObject([{ by: 'lastmile', abandoned: 0, dueAt: now + WAIT }]);
  expect(stateOf()).toBe('destroy-scheduled');
});

describe('a gap in the count', () => {
  const gap = (cause, until = '2027') => ({
    cause,
    message: 'missing',
    interval: { until },
    accepted: { by: ALICE },
  });

  it.each(['lost', 'restored', 'unread'])('stops the command although it is accepted: %s', async (cause) => {
    gaps = [gap(cause)];
    await expect(destructions.check(asked, signal)).rejects.toThrow('--despite-gaps');
    expect((await destructions.check({ ...asked, despiteGaps: true }, signal)).gaps).toMatchObject([
      { id: 'here before 2027' },
    ]);
    encrypted = 1;
    await expect(destructions.check({ ...asked, despiteGaps: true }, signal)).rejects.toThrow(
      'would be lost',
    );
  });

  it.each([
    ['a restore', (last) => ({ restoredAt: '2001', knownUntil: last })],
    ['a loss', (last) => ({ losses: [{ leaf: 9, since: last, until: '2001' }] })],
  ])('is found although a slow clock dated %s before the version', async (_, startAfter) => {
    let start = startAfter(fixture.catalog.find(KEY, 1).createdAt);
    options.reader.history = { start: async () => start, gaps: async (period) => gapsIn(start, period, '') };
    await expect(destructions.check(asked, signal)).rejects.toThrow('--despite-gaps');
    start = startAfter('2002');
    expect(await destructions.check(asked, signal)).toMatchObject({ gaps: [] });
  });

  it.each([
    ['a restore', { restoredAt: '2002', knownUntil: '2001' }, 1],
    ['a loss', { losses: [{ leaf: 9, since: '2001', until: '2002' }] }, 1],
    ['a complete log', {}, 0],
  ])('counts from the start of the log only for an adopted version: %s', async (_, start, count) => {
    options.reader.history = { start: async () => start, gaps: async (period) => gapsIn(start, period, '') };
    const gapsOf = (provenance) =>
      options.logEvidence.ownGaps({ ...fixture.catalog.find(KEY, 1), provenance });
    expect(await gapsOf('adopted')).toHaveLength(count);
    for (const other of ['created', 'imported', 'bound']) expect(await gapsOf(other)).toEqual([]);
  });

  it('includes a member that is removed after its count, before it reports its gaps', async () => {
    options.sharedUses = {
      usesAtPeers: async () => [],
      readGaps: async () => [],
      outstanding: async () => ({ total: 0, byWorkload: [] }),
      uncounted: async () => [{ origin: 'b', isAwaited: true }],
    };
    await expect(destructions.check(asked, signal)).rejects.toThrow('former member b');
  });

  it('is reported before the waiting period ends', async () => {
    await destructions.begin(asked);
    gaps = [gap('restored')];
    await pass(HOUR);
    expect(problem()).toContain('--despite-gaps');
  });

  it('does not come from pruning, and does not stop a signing version', async () => {
    gaps = [gap('pruned')];
    expect(await destructions.check(asked, signal)).toMatchObject({ gaps: [] });
    gaps = [gap('lost')];
    await bring('deactivated', 'app/other');
    expect(await destructions.check({ ...asked, key: 'app/other' }, signal)).toMatchObject({ gaps: [] });
  });

  it.each([
    ['2027', 'destroyed'],
    ['2028', 'destroy-scheduled'],
  ])(
    'is overridden only if the request named it: a gap until %s leaves the version %s',
    async (until, state) => {
      await destructions.begin({ ...asked, without: ['here before 2027'] });
      gaps = [gap('lost', until)];
      await pass(WAIT);
      expect(stateOf()).toBe(state);
    },
  );
});

describe('a decryption that is refused during the waiting period', () => {
  const read = (operation = 'decrypt', caller = callerOf()) =>
    failureOf(
      fixture.keyUse.encryption[operation](caller, callFor(), {
        key: KEY,
        ciphertext,
        associatedData: Buffer.of(),
      }),
    );

  it.each(['decrypt', 'reEncrypt'])(
    'is reported at once, and holds the destruction: %s',
    async (operation) => {
      await destructions.begin(asked);
      await pass(HOUR);
      expect((await read(operation)).reason).toBe('KEY_UNUSABLE');
      await vi.advanceTimersByTimeAsync(0);
      expect(destructions.list()).toMatchObject([
        { isStillRead: true, problem: expect.stringContaining(API) },
      ]);
      // The hold outlasts the audit entry.
      fixture.log.entries.length = 0;
      await restart();
      await pass(WAIT);
      expect([stateOf(), held()]).toEqual(['destroy-scheduled', [true, true]]);
    },
  );

  it('is found in the audit log if the broker stopped before it could store it', async () => {
    await destructions.begin(asked);
    await destructions.close();
    await read();
    await restart();
    await pass(WAIT);
    expect([stateOf(), problem()]).toEqual(['destroy-scheduled', expect.stringContaining('--despite-reads')]);
  });

  it('is not reported after the cancellation', async () => {
    await destructions.begin(asked);
    await read();
    await pass(HOUR);
    await options.lifecycle.change('resume', KEY, 1);
    expect(destructions.list().filter((one) => one.problem !== '')).toEqual([]);
    await destructions.begin(asked);
    expect(problem()).toBe('');
  });

  it.each(['counted', 'destroying'])('holds the destruction at the last moment: %s', async (when) => {
    await destructions.begin(asked);
    meanwhile(when, read);
    await pass(WAIT);
    expect(stateOf()).toBe('destroy-scheduled');
  });

  it('holds the destruction if another member stores it at the last moment', async () => {
    const { stateSince: scheduledAt } = await destructions.begin(asked);
    const refused = { workload: API, at: '', scheduledAt };
    meanwhile('destroying', () => options.store.putDone(KEY, 1, { refused }));
    await pass(WAIT);
    expect(stateOf()).toBe('destroy-scheduled');
  });

  it('holds the destruction if the request had already failed on a token', async () => {
    for (const token of fixture.tokens) {
      vi.spyOn(token, 'decrypt').mockImplementationOnce(async () => {
        await destructions.begin(asked);
        await vi.advanceTimersByTimeAsync(15_000);
        throw new AdapterError('TOKEN_UNREACHABLE', 'the link is down', { performed: 'no' });
      });
    }
    expect((await read()).reason).toBe('KEY_UNUSABLE');
    await pass(0);
    expect(destructions.list()).toMatchObject([{ isStillRead: true }]);
  });

  it('has an entry of its own only the first time', async () => {
    await destructions.begin(asked);
    const counted = vi.spyOn(fixture.log, 'appendRefusal');
    for (let i = 0; i < 3; i++) await read();
    expect(counted).toHaveBeenCalledTimes(2);
  });

  it('holds nothing if the caller is not permitted', async () => {
    await destructions.begin(asked);
    expect((await read('decrypt', callerOf('spiffe://example.org/stranger'))).reason).toBe('POLICY_DENIED');
    await pass(WAIT);
    expect(stateOf()).toBe('destroyed');
  });

  it('holds nothing if the operator has overridden it', async () => {
    await destructions.begin({ ...asked, despiteReads: true });
    await read();
    await pass(WAIT);
    expect(stateOf()).toBe('destroyed');
  });

  it('does not hold a later destruction', async () => {
    await destructions.begin(asked);
    await read();
    await pass(HOUR);
    await options.lifecycle.change('resume', KEY, 1);
    await destructions.begin(asked);
    await pass(WAIT);
    expect(stateOf()).toBe('destroyed');
  });
});

describe('a MAC check during the waiting period', () => {
  const request = { key: 'app/mac', version: 0, algorithm: '', message: Buffer.of(1) };
  const compute = () => fixture.keyUse.macs.compute(callerOf(), callFor(), request);
  const verify = ({ mac }, version: number) =>
    fixture.keyUse.macs.verify(callerOf(), callFor(), { ...request, mac, version }).catch(String);
  let old: { mac: Uint8Array };

  beforeEach(async () => {
    await fixture.create(request.key, 'HS256');
    old = await compute();
    await fixture.administration.prepareNext(request.key, []);
    await options.lifecycle.change('activate', request.key, 2);
    await bring('deactivated', request.key);
    await destructions.begin({ ...asked, key: request.key });
  });

  describe.each([false, true])('holds the destruction (only the audit log has it: %s)', (isRestarted) => {
    it.each([
      ['if it names the version', 1, true],
      ['if it names no version and matches none', 0, true],
      ['if it names no version and none is active', 0, false],
    ])('%s', async (_, version, hasActive) => {
      await pass(HOUR);
      if (!hasActive) await options.lifecycle.change('deactivate', request.key, 2);
      if (isRestarted) await destructions.close();
      await verify(old, version);
      if (isRestarted) await restart();
      await pass(WAIT);
      expect(stateOf(request.key)).toBe('destroy-scheduled');
      expect(problem()).toContain(`${API} could not verify a MAC`);
    });
  });

  it('does not hold the destruction if it matches or names another version', async () => {
    await verify(await compute(), 0);
    await verify(old, 2);
    await pass(WAIT);
    expect(stateOf(request.key)).toBe('destroyed');
  });
});
