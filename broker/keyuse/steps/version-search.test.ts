// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { UseSums } from '../../audit/reader/use-sums.ts';
import { rowOf } from '../../audit/write/batch.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import { MemoryLimits } from '../enforcement/rate-limits/memory-limits.ts';

const KEY = 'app/k';
const MESSAGE = Buffer.from('order 17');
const content = { kind: 'message', bytes: MESSAGE };
let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['one'], (store) => ({
    limits: new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 }),
    now: () => 1,
  }));
});
afterEach(() => fixture.close());

const bring = (version, state) => fixture.catalog.changeStates([fixture.catalog.find(KEY, version)], state);

async function rotate(algorithm?: string) {
  const previous = fixture.catalog.find(KEY, 0).version;
  await fixture.administration.prepareNext(KEY, [], algorithm === undefined ? {} : { algorithm });
  await bring(previous + 1, 'active');
  await bring(previous, 'deactivated');
  fixture.forgetWhatWas();
}

/** Replaces the policy with one verification rule for each set of terms. */
function allow(...terms: string[]) {
  const rules = terms.map(
    (more, i) =>
      `{ id: r${i}, workloads: ["${API}"], keys: [${KEY}], operations: [verify, verify-mac], ${more} }`,
  );
  fixture.policy = policyOf(`version: 1\nrules: [${rules.join(', ')}]`, `sha256:${terms.join()}`);
}

const named = { key: KEY, version: 0, algorithm: '' };
const SIGNATURE = {
  algorithms: ['ES256', 'ES384'],
  make: async (more = {}) =>
    (await fixture.keyUse.signing.sign(callerOf(), callFor(), { ...named, content, der: false, ...more }))
      .signature,
  check: (signature, more = {}, call = callFor()) =>
    fixture.keyUse.verification.verify(callerOf(), call, {
      ...named,
      content,
      der: false,
      signature,
      ...more,
    }),
};
const MAC = {
  algorithms: ['HS256', 'HS384'],
  make: async () =>
    (await fixture.keyUse.macs.compute(callerOf(), callFor(), { ...named, message: MESSAGE })).mac,
  check: (mac, more = {}, call = callFor()) =>
    fixture.keyUse.macs.verify(callerOf(), call, { ...named, message: MESSAGE, mac, ...more }),
};
const verdict = (valid, version, versionsUntried = false) => ({ valid, version, versionsUntried });

describe.each([
  ['a signature', SIGNATURE],
  ['a MAC', MAC],
])('%s from before a rotation', (_, { algorithms, make, check }) => {
  let old: Uint8Array;
  beforeEach(async () => {
    await fixture.create(KEY, algorithms[0]);
    old = await make();
    await rotate();
  });

  it('verifies without a version, and the response names the one that matched', async () => {
    const newer = await make();
    await rotate();
    expect(await check(old)).toMatchObject(verdict(true, 1));
    expect(await check(newer)).toMatchObject(verdict(true, 2));
    expect(await check(Buffer.alloc(old.length, 1))).toMatchObject(verdict(false, 3));
  });

  it.each(['deactivated', 'suspended'])('verifies if the last active version is %s', async (state) => {
    await bring(2, state);
    expect(await check(old)).toMatchObject(verdict(true, 1));
    expect(await check(Buffer.alloc(old.length, 1))).toMatchObject({ valid: false });
    await bring(1, 'suspended');
    await bring(2, 'compromised');
    expect(await failureOf(check(old))).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });

  it('is checked against a named version only', async () => {
    expect(await check(old, { version: 2 })).toMatchObject(verdict(false, 2));
  });

  it('is refused if no version has the requested algorithm', async () => {
    expect(await failureOf(check(old, { algorithm: algorithms[1] }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });

  it.each(['pre-activation', 'suspended', 'compromised', 'compromised-decrypts', 'destroy-scheduled'])(
    'is invalid if its version is %s',
    async (state) => {
      await bring(1, state);
      expect(await check(old)).toMatchObject(verdict(false, 2));
    },
  );

  it('verifies after a rollback past its version', async () => {
    const newer = await make();
    await bring(1, 'active');
    await bring(2, 'deactivated');
    expect(await check(newer)).toMatchObject(verdict(true, 2));
  });

  it('is invalid if the caller could not name its version', async () => {
    allow('when: "request.version == 0"');
    expect(await check(old)).toMatchObject(verdict(false, 2));
  });

  it('is refused if the policy denies the active version', async () => {
    allow('when: "request.version == 1"');
    expect(await failureOf(check(old))).toMatchObject({ reason: 'POLICY_DENIED' });
  });

  it('is refused, not invalid, if its rule is removed during the first try', async () => {
    const versions = fixture.catalog.versions.bind(fixture.catalog);
    vi.spyOn(fixture.catalog, 'versions').mockImplementation((key) => {
      allow('algorithms: [ES512, HS512]');
      return versions(key);
    });
    expect(await failureOf(check(old))).toMatchObject({ reason: 'POLICY_DENIED' });
    expect([...fixture.log.entries, ...fixture.log.refusals].at(-1)).toMatchObject({
      reason: 'POLICY_DENIED',
    });
  });

  it('is charged once', async () => {
    await rotate();
    allow('limits: [{ max: 2, per: life, by: key }]');
    expect([await check(old), await check(old)]).toMatchObject([verdict(true, 1), verdict(true, 1)]);
    expect(await failureOf(check(old))).toMatchObject({ reason: 'RATE_LIMITED' });
  });

  it.each(['', ', limits: [{ max: 9, per: life, by: key }]'])(
    'is left untried if its rule has other limits (%#)',
    async (limits) => {
      const own = 'when: "request.version == 1", limits: [{ max: 1, per: life, by: key }]';
      allow(`when: "request.version == 0"${limits}`, own);
      expect(await check(old)).toMatchObject(verdict(false, 2, true));
      expect(await check(old, { version: 1 })).toMatchObject(verdict(true, 1));
    },
  );

  it('is left untried if an approval paid for the first try', async () => {
    const decide = fixture.policy.decide.bind(fixture.policy);
    const approved = {
      rule: 'q',
      limits: [],
      guards: [],
      quorum: { emergency: false },
      isOpenAt: () => true,
    };
    vi.spyOn(fixture.policy, 'decide').mockImplementation((query) => ({
      ...decide(query),
      alternatives: [approved],
    }));
    const use = {
      id: 'a',
      use: 1,
      record: 'a',
      rejectionReason: () => undefined,
      keep: () => undefined,
    };
    fixture.people = { ...fixture.people, take: async () => use };
    expect(await check(old)).toMatchObject(verdict(false, 2, true));
  });

  it('is not repeated from the response cache once its version is suspended', async () => {
    const request = { requestId: Buffer.alloc(16, 1) };
    const caller = callerOf();
    const once = (call = callFor()) =>
      fixture.keyUse.once('Verify')(caller, call, request, () => check(old, {}, call));
    expect(await once()).toMatchObject(verdict(true, 1));
    await bring(1, 'suspended');
    expect(await failureOf(once())).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });
});

describe('a key with many versions', () => {
  const rotateTimes = async (count: number) => {
    for (let n = 0; n < count; n++) await rotate();
  };

  it('verifies a MAC as the eighth try, and leaves it untried as the ninth', async () => {
    await fixture.create(KEY, 'HS256');
    const old = await MAC.make();
    await rotateTimes(7);
    expect(await MAC.check(old)).toMatchObject(verdict(true, 1));
    expect(await MAC.check(Buffer.alloc(old.length, 1))).toMatchObject(verdict(false, 8));
    await rotate();
    expect(await MAC.check(old)).toMatchObject(verdict(false, 9, true));
  });

  it('tries every version for a signature, and lets other work run meanwhile', async () => {
    await fixture.create(KEY, 'ES256');
    const old = await SIGNATURE.make();
    await rotateTimes(40);
    expect(await SIGNATURE.check(old)).toMatchObject(verdict(true, 1));
    expect(await SIGNATURE.check(Buffer.alloc(64, 1))).toMatchObject(verdict(false, 41));
    // Neither malformed DER nor a denied version waits for the verifier's thread.
    for (const terms of ['', 'when: "request.version == 0"']) {
      allow(terms);
      const decide = vi.spyOn(fixture.policy, 'decide');
      const call = callFor();
      const checking = SIGNATURE.check(Buffer.alloc(70, 1), { der: true }, call);
      setImmediate(() => call.cancel());
      expect(await failureOf(checking)).toMatchObject({ reason: 'CANCELLED' });
      expect(decide.mock.calls.length).toBeLessThan(36);
    }
  });

  it('ends the search at the deadline, without calling the signature invalid', async () => {
    await fixture.create(KEY, 'ES256');
    const old = await SIGNATURE.make();
    await rotateTimes(2);
    const call = callFor();
    using now = vi.spyOn(performance, 'now');
    vi.spyOn(fixture.verifier, 'verify').mockImplementationOnce(async () => {
      now.mockReturnValue(call.deadline);
      return false;
    });
    const decide = vi.spyOn(fixture.policy, 'decide');
    expect(await failureOf(SIGNATURE.check(old, {}, call))).toMatchObject({ reason: 'DEADLINE_EXCEEDED' });
    expect(decide).toHaveBeenCalledOnce();
  });
});

describe('a signature from before a change of algorithm', () => {
  let old: Uint8Array;
  beforeEach(async () => {
    await fixture.create(KEY, 'ES256');
    old = await SIGNATURE.make();
    await rotate('ES384');
  });

  it.each(['', 'ES256'])('verifies with the algorithm %j', async (algorithm) => {
    expect(await SIGNATURE.check(old, { algorithm })).toMatchObject(verdict(true, 1));
  });

  it("is decided with its own version's algorithm", async () => {
    allow(`algorithms: [ES384]`);
    expect(await SIGNATURE.check(old)).toMatchObject(verdict(false, 2));
    allow(`algorithms: [ES384]`, `algorithms: [ES256]`);
    expect(await SIGNATURE.check(old)).toMatchObject(verdict(true, 1));
  });
});

describe('a signature without an algorithm', () => {
  const digest = (length) => ({ content: { kind: 'digest', bytes: Buffer.alloc(length, 7) } });

  it('is audited with the only algorithm of its key', async () => {
    await fixture.create(KEY, 'ES384');
    await SIGNATURE.make(digest(48));
    expect(fixture.log.entries.at(-1)).toMatchObject({ algorithm: 'ES384', performed: 'yes' });
  });

  it.each([
    ['ES384', digest(32), 'digest must be 48 bytes'],
    ['Ed25519', digest(32), 'signs messages, not digests'],
    ['Ed25519', { der: true }, 'only ECDSA signatures have a DER form'],
    ['ES256', { content: { kind: 'message', bytes: Buffer.alloc(2 ** 20 + 1) } }, 'message is over 1 MiB'],
    ['ES256', { content: undefined }, 'neither message nor digest'],
    ['HS256', {}, 'the key is for mac'],
    [['RS256', 'PS256'], {}, 'set `algorithm` to one of RS256, PS256'],
  ])("is checked against the key's algorithm (%#)", async (algorithm, more, text) => {
    await fixture.create(KEY, algorithm);
    const refusal = { reason: 'REQUEST_INVALID', message: expect.stringContaining(text) };
    expect(await failureOf(SIGNATURE.make(more))).toMatchObject(refusal);
    expect(await failureOf(SIGNATURE.check(Buffer.alloc(64, 1), more))).toMatchObject(refusal);
    expect(fixture.token.count('sign')).toBe(0);
  });

  it('reveals nothing about a key that the caller may not use', async () => {
    await fixture.create('app/closed', 'ES384');
    for (const key of ['app/closed', 'other/absent']) {
      expect(await failureOf(SIGNATURE.make({ key, ...digest(32) }))).toMatchObject({
        reason: 'POLICY_DENIED',
      });
    }
  });

  it('verifies over a digest that fits only an older version', async () => {
    await fixture.create(KEY, 'ES256');
    const old = await SIGNATURE.make(digest(32));
    await rotate('ES384');
    expect(await SIGNATURE.check(old, digest(32))).toMatchObject(verdict(true, 1));
  });

  it.each([false, true])('is left untried if its version takes another digest (DER: %s)', async (der) => {
    await fixture.create(KEY, 'ES256');
    const old = await SIGNATURE.make({ der });
    await rotate('ES384');
    const newer = await SIGNATURE.make({ der });
    expect(await SIGNATURE.check(old, { ...digest(48), der })).toMatchObject(verdict(false, 2, true));
    expect(await SIGNATURE.check(newer, { ...digest(32), der })).toMatchObject(verdict(false, 1, true));
    expect(await SIGNATURE.check(old, { ...digest(32), der })).toMatchObject(verdict(false, 1));
    expect(await SIGNATURE.check(newer, { ...digest(48), der })).toMatchObject(verdict(false, 2));
  });

  it('is refused while the active version has several algorithms, and is tried with each of an older one', async () => {
    await fixture.create(KEY, ['RS256', 'PS256']);
    const old = await SIGNATURE.make({ algorithm: 'PS256' });
    await rotate('ES256');
    expect(await SIGNATURE.check(old)).toMatchObject(verdict(true, 1));
    expect(await SIGNATURE.check(Buffer.alloc(old.length, 1))).toMatchObject(verdict(false, 2));
    await bring(1, 'active');
    await bring(2, 'deactivated');
    expect(await failureOf(SIGNATURE.check(old))).toMatchObject({ reason: 'REQUEST_INVALID' });
  });

  it('is rechecked before each older version', async () => {
    await fixture.create(KEY, 'ES256');
    const old = await SIGNATURE.make();
    await rotate();
    vi.spyOn(fixture.verifier, 'verify').mockImplementationOnce(async () => {
      fixture.viewAgeMs = 2 * 3_600_000;
      return false;
    });
    expect(await failureOf(SIGNATURE.check(old))).toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  });
});

describe('the audit entry of a MAC verification', () => {
  let old: Uint8Array;
  beforeEach(async () => {
    await fixture.create(KEY, 'HS256');
    old = await MAC.make();
    await rotate();
    await rotate();
  });

  it('names the match, and the version of each token call', async () => {
    await MAC.check(old);
    expect(fixture.token.count('sign')).toBe(3);
    expect(fixture.log.entries).toMatchObject([
      { version: 1, detail: { valid: true, tries: 3 }, inputs: { pinned: 1, tried: [3, 2, 1] } },
    ]);
    const sums = new UseSums();
    sums.add(rowOf({ ...fixture.log.entries[0], time: '' }, ''));
    expect(sums.all()).toMatchObject([{ version: 1, uses: 1 }]);
  });

  it('names the first try if nothing matched', async () => {
    await MAC.check(Buffer.alloc(32));
    const [{ version, detail, inputs }] = fixture.log.entries;
    expect([version, detail, inputs.tried, inputs.pinned]).toEqual([
      3,
      { valid: false, tries: 3 },
      [3, 2, 1],
      undefined,
    ]);
  });

  it('keeps the calls and the charge of a search that is stopped', async () => {
    allow('limits: [{ max: 1, per: life, by: key }]');
    const held = fixture.token.hold('sign');
    const failure = failureOf(MAC.check(old));
    await held.reached;
    fixture.viewAgeMs = 2 * 3_600_000;
    held.release();
    expect(await failure).toMatchObject({ performed: 'yes' });
    expect(fixture.log.entries).toMatchObject([{ inputs: { tried: [3], charges: expect.any(Array) } }]);
  });

  it('is charged once if the policy changes between two tries', async () => {
    allow('limits: [{ max: 1, per: life, by: key }]');
    const choose = fixture.pool.choose.bind(fixture.pool);
    vi.spyOn(fixture.pool, 'choose').mockImplementation((workload, version, ...more) => {
      if (version.version === 1) allow('limits: [{ max: 1, per: life, by: key }] ');
      return choose(workload, version, ...more);
    });
    expect(await MAC.check(old)).toMatchObject(verdict(true, 1));
  });
});
