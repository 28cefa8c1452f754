// @module-tag heavy

// This file is long because it retries the same requests after every point at which a response can be lost.

import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { decodeJwt } from 'jose';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type Person, SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { withCredential } from '../../../test/fakes/identity/attested.ts';
import { type CrashPoint, RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { API, callerOf, failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';

/** A lost response costs nothing if the client retries with the same `request_id`. */

const KEY = 'treasury/settlement';
const PLAIN = 'treasury/plain';
const BOX = 'treasury/box';
const LIMITED = 'treasury/limited';

const CA = 'treasury/ca';

const policyText = (people: readonly Person[]): string => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
certificateProfiles:
  - id: self
    issuer: self
    subject: {CN: treasury}
    names: {}
    validity: {max: 1d}
    keyUsage: [digitalSignature]
groups: {treasury: [${people.map(({ id }) => id).join(', ')}]}
rules:
  - id: settles
    workloads: ["${SETTLE}"]
    keys: ["${KEY}"]
    operations: [sign-jwt]
    guards: [{monotonic: request.jwt.seq}]
    limits: [{max: 1, per: life, by: key}, {max: 100, per: 1h, by: workload}]
    quorum: {approvals: 2, of: treasury, within: 15m, uses: 1}
  - id: plain
    workloads: ["${SETTLE}", "${API}"]
    keys: ["${PLAIN}"]
    operations: [sign, verify]
  - id: certifies
    workloads: ["${SETTLE}"]
    keys: ["${CA}"]
    operations: [sign-certificate]
    certificate: { profiles: [self] }
  - id: box
    workloads: ["${SETTLE}"]
    keys: ["${BOX}", "${LIMITED}"]
    operations: [encrypt, sign]
    limits: [{max: 3, per: 1h, by: workload}]
`;

let fixture: RepeatFixture;
beforeEach(async () => {
  fixture = await RepeatFixture.start(policyText);
  await fixture.createKeys({ [KEY]: 'ES256', [PLAIN]: 'ES256', [BOX]: 'A256GCM', [CA]: 'ES256' });
  fixture.signed.length = 0;
});
afterEach(async () => {
  await fixture.close();
  fixture.remove();
});

const ID = Buffer.from('a request of 16+');
const jwt = (seq: number, more: object = {}): object => ({
  key: KEY,
  claims: Buffer.from(`{"seq":${seq}}`),
  lifetimeSeconds: 60,
  requestId: ID,
  ...more,
});
const sign = (message: string, more: object = {}): object => ({
  key: PLAIN,
  algorithm: 'ES256',
  message: Buffer.from(message),
  requestId: ID,
  ...more,
});
const usesIn = ({ log }: RepeatFixture): readonly EntryDraft[] => log.uses;

async function approved(of: RepeatFixture, request: object): Promise<string> {
  const { reason, metadata } = await failureOf(of.call('SignJwt', request));
  expect(reason).toBe('APPROVAL_REQUIRED');
  const id = metadata['approval']!;
  await of.approve(id);
  return id;
}

describe('a retry with the same request_id', () => {
  test('returns the identical response, and audits the retry as a repeat', async () => {
    const first = await fixture.call('Sign', sign('m'));
    expect(await fixture.call('Sign', sign('m'))).toEqual(first);
    expect(fixture.signed).toHaveLength(1);
    const [use, again] = usesIn(fixture);
    expect(use).toMatchObject({ performed: 'yes', request: ID.toString('base64url') });
    expect(use).not.toHaveProperty('repeats');
    expect(again).toMatchObject({
      decision: 'allow',
      performed: 'no',
      request: ID.toString('base64url'),
      repeats: fixture.log.entries.indexOf(use!),
    });
    expect(usesIn(fixture)).toHaveLength(2);
  });

  test.each([
    ['another message', sign('another')],
    ['another key', sign('m', { key: KEY })],
    ['another signature format', sign('m', { signatureFormat: 1 })],
    ['emergency access', sign('m', { emergency: true })],
  ])('rejects a reused request_id with %s', async (_, other) => {
    await fixture.call('Sign', sign('m'));
    const failure = await failureOf(fixture.call('Sign', other));
    expect(failure).toMatchObject({ reason: 'REQUEST_INVALID', performed: 'no' });
    expect(failure.message).toContain('request_id');
    expect(fixture.log.refusals).toMatchObject([{ operation: 'KeyUse.Sign', reason: 'REQUEST_INVALID' }]);
  });

  test('counts as the same request if it differs only in explicit default values or waitForApproval', async () => {
    const first = await fixture.call('Sign', sign('m', { version: 0, emergency: false }));
    expect(await fixture.call('Sign', sign('m', { waitForApproval: true }))).toEqual(first);
    const empty = { key: PLAIN, algorithm: 'ES256', digest: Buffer.alloc(32), requestId: randomBytes(64) };
    const digest = await fixture.call('Sign', empty);
    expect(await fixture.call('Sign', { ...empty, version: 0 })).toEqual(digest);
  });

  test('is signed as a new request if it comes from another workload', async () => {
    await fixture.call('Sign', sign('m'));
    await fixture.call('Sign', sign('m'), { as: API });
    expect(fixture.signed).toHaveLength(2);
  });

  test('rejects an id of invalid length, and treats an empty one as absent', async () => {
    for (const requestId of [Buffer.alloc(15), Buffer.alloc(65)]) {
      const failure = await failureOf(fixture.call('Sign', sign('m', { requestId })));
      expect(failure).toMatchObject({ reason: 'REQUEST_INVALID' });
      expect(failure.message).toContain('16 to 64 bytes');
    }
    await fixture.call('Sign', sign('m', { requestId: Buffer.alloc(0) }));
    await fixture.call('Sign', sign('m', { requestId: Buffer.alloc(0) }));
    expect(fixture.signed).toHaveLength(2);
    expect(usesIn(fixture).every((entry) => entry.request === undefined)).toBe(true);
  });

  test('waits for the first request if it is still running, and returns its result without signing again', async () => {
    const held = fixture.tokens.map((token) => token.hold('sign'));
    const first = fixture.call('Sign', sign('m'));
    await Promise.race(held.map(({ reached }) => reached));
    const second = fixture.call('Sign', sign('m'));
    for (const { release } of held) release();
    expect(await second).toEqual(await first);
    expect(fixture.signed).toHaveLength(1);
  });

  test('withholds the cached response after a freeze or a policy denial', async () => {
    await fixture.call('Sign', sign('m'));
    const policy = fixture.policy;
    fixture.policy = (await import('../../../test/fakes/key-use/key-use-fixture.ts')).policyOf(
      'version: 1\nrules: []\n',
      'sha256:empty',
    );
    expect(await failureOf(fixture.call('Sign', sign('m')))).toMatchObject({ reason: 'POLICY_DENIED' });
    fixture.policy = policy;
    fixture.freezes.put({ kind: 'workload', subject: SETTLE, reason: 'r', by: 'b', since: '2026-01-01' });
    expect(await failureOf(fixture.call('Sign', sign('m')))).toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
    expect(fixture.log.refusals.map(({ reason }) => reason)).toEqual(['POLICY_DENIED', 'CREDENTIAL_FROZEN']);
  });

  test.each([
    ['deactivated', undefined],
    ['compromised', { reason: 'KEY_UNUSABLE', message: 'this version of the key is compromised' }],
  ] as const)(
    'returns the cached signature after its key version is deactivated, but not after it is compromised: %s',
    async (state, refusal) => {
      const first = await fixture.call('Sign', sign('m'));
      const next = await fixture.administration.prepareNext(PLAIN, []);
      await fixture.catalog.changeStates([next], 'active');
      await fixture.catalog.changeStates([fixture.catalog.find(PLAIN, 1)!], state);
      const again = fixture.call('Sign', sign('m'));
      if (refusal === undefined) expect(await again).toEqual(first);
      else expect(await failureOf(again)).toMatchObject(refusal);
    },
  );

  test('signs with the new key version after a rotation if the first attempt returned no result and needed no approval', async () => {
    for (const token of fixture.tokens)
      token.fault = ({ kind }) =>
        kind === 'sign' ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
    expect(await failureOf(fixture.call('Sign', sign('m')))).toMatchObject({ performed: 'unknown' });
    for (const token of fixture.tokens) token.fault = () => undefined;
    const next = await fixture.administration.prepareNext(PLAIN, []);
    await fixture.catalog.changeStates([next], 'active');
    await fixture.catalog.changeStates([fixture.catalog.find(PLAIN, 1)!], 'compromised');
    expect(await fixture.call('Sign', sign('m'))).toMatchObject({ version: 2 });
  });

  test("signs the same bytes without counting twice against limits or the approval if the first attempt's outcome is unknown", async () => {
    let isFirst = true;
    for (const token of fixture.tokens)
      token.fault = ({ kind }) => {
        if (kind !== 'sign') return undefined;
        if (!isFirst) return undefined;
        return { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' };
      };
    const id = await approved(fixture, jwt(7));
    expect(await failureOf(fixture.call('SignJwt', jwt(7)))).toMatchObject({ performed: 'unknown' });
    isFirst = false;
    await fixture.call('SignJwt', jwt(7));
    expect(new Set(fixture.signed).size).toBe(1);
    expect(fixture.usesOf(id)).toBe(1);
    const [lost, finished] = usesIn(fixture);
    expect(lost).toMatchObject({ performed: 'unknown', reason: 'TOKEN_UNREACHABLE' });
    expect(finished).toMatchObject({ performed: 'yes', repeats: fixture.log.entries.indexOf(lost!) });
    expect(lost!.inputs).toHaveProperty('charges');
    expect(finished!.inputs).not.toHaveProperty('charges');
    expect(finished!.inputs).toHaveProperty('approval');
  });

  describe('an approved retry after a key rotation', () => {
    let id: string;
    beforeEach(async () => {
      id = await approved(fixture, jwt(7));
      let isLost = true;
      for (const token of fixture.tokens)
        token.fault = ({ kind }) =>
          kind === 'sign' && isLost ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
      expect(await failureOf(fixture.call('SignJwt', jwt(7)))).toMatchObject({ performed: 'unknown' });
      isLost = false;
      const built = [...fixture.signed];
      const next = await fixture.administration.prepareNext(KEY, []);
      await fixture.catalog.changeStates([next], 'active');
      // Exclude the new version's self-test signatures.
      fixture.signed.splice(0, Infinity, ...built);
    });

    test('completes with the original version, even after a restart', async () => {
      const later = await fixture.restartedAt(policyText);
      for (const broker of [fixture, later]) {
        expect(await broker.call('SignJwt', jwt(7))).toMatchObject({ version: 1 });
        expect(broker.usesOf(id)).toBe(1);
      }
      expect(new Set([...fixture.signed, ...later.signed]).size).toBe(1);
      await later.close();
    });

    test('fails without signing if the original version is compromised', async () => {
      await fixture.catalog.changeStates([fixture.catalog.find(KEY, 1)!], 'compromised');
      const asked = fixture.signed.length;
      expect(await failureOf(fixture.call('SignJwt', jwt(7)))).toMatchObject({
        reason: 'KEY_UNUSABLE',
        performed: 'unknown',
      });
      expect(fixture.signed).toHaveLength(asked);
    });
  });

  test.each([
    ['applied but not acknowledged', true],
    ['not applied', false],
  ])(
    "uses up the approval only once if the first attempt's database write to reserve it was %s",
    async (_, isDone) => {
      const id = await approved(fixture, jwt(7));
      const takeUses = ApprovalRows.prototype.takeUses;
      vi.spyOn(ApprovalRows.prototype, 'takeUses').mockImplementationOnce(function (this: ApprovalRows, all) {
        if (isDone) takeUses.call(this, all);
        throw new Error('the answer got lost');
      });
      expect(await failureOf(fixture.call('SignJwt', jwt(7)))).toMatchObject({ reason: 'BUSY' });
      await fixture.call('SignJwt', jwt(7));
      expect(fixture.usesOf(id)).toBe(1);
      // No use remains that a rejection could stop.
      const rejected = fixture.approvals.reject(id, 'too late', fixture.people[0]!.voter);
      expect((await failureOf(rejected)).message).toBe(
        'the rejection came too late: the approval is already used',
      );
    },
  );

  test("succeeds on the same approval after a restart if the token first failed while generating the JWT's random id", async () => {
    const id = await approved(fixture, jwt(7));
    for (const token of fixture.tokens)
      token.fault = ({ kind }) =>
        kind === 'random' ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
    expect(await failureOf(fixture.call('SignJwt', jwt(7)))).toMatchObject({ performed: 'no' });
    const later = await fixture.restartedAt(policyText);
    await later.call('SignJwt', jwt(7));
    expect(later.usesOf(id)).toBe(1);
    await later.close();
  });

  test('a request_id can be reused for a different message if the first attempt signed nothing', async () => {
    fixture.tokens.forEach((token) => {
      token.fault = ({ kind }) =>
        kind === 'sign' ? { reason: 'TOKEN_UNREACHABLE', performed: 'no' } : undefined;
    });
    expect(await failureOf(fixture.call('Sign', sign('m')))).toMatchObject({ performed: 'no' });
    fixture.tokens.forEach((token) => {
      token.fault = () => undefined;
    });
    await fixture.call('Sign', sign('another'));
  });

  test('reports an unknown outcome if an earlier attempt may have run', async () => {
    fixture.tokens.forEach((token) => {
      token.fault = ({ kind }) =>
        kind === 'sign' ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
    });
    expect(await failureOf(fixture.call('Sign', sign('m')))).toMatchObject({ performed: 'unknown' });
    for (const token of fixture.tokens) token.setState('down');
    expect(await failureOf(fixture.call('Sign', sign('m')))).toMatchObject({
      reason: 'TOKEN_UNREACHABLE',
      performed: 'unknown',
    });
  });

  test('returns the same ciphertext and charges the limit once', async () => {
    const request = { key: BOX, plaintext: Buffer.from('4929 1234 5678 9012'), requestId: ID };
    const first = await fixture.call('Encrypt', request);
    for (let i = 0; i < 5; i++) expect(await fixture.call('Encrypt', request)).toEqual(first);
    await fixture.call('Encrypt', { ...request, requestId: randomBytes(16) });
    await fixture.call('Encrypt', { ...request, requestId: randomBytes(16) });
    const refused = fixture.call('Encrypt', { ...request, requestId: randomBytes(16) });
    expect(await failureOf(refused)).toMatchObject({ reason: 'RATE_LIMITED' });
  });

  test('a retry still gets its original response after another workload has sent 200 requests', async () => {
    const mine = sign('mine', { requestId: randomBytes(16) });
    const first = await fixture.call('Sign', mine, { as: API });
    fixture.signed.length = 0;
    // Another workload fills its part of the cache with responses that reserved nothing.
    for (let i = 0; i < 200; i++) await fixture.call('Sign', sign(`${i}`, { requestId: randomBytes(16) }));
    expect(await fixture.call('Sign', mine, { as: API })).toEqual(first);
  });
});

/** Simulates a crash at every step of a request, restarts from that state, and runs `then`. */
async function dyingAtEveryStep(
  of: RepeatFixture,
  method: 'SignJwt' | 'SignCertificate' | 'Encrypt',
  request: object,
  then: (later: RepeatFixture, point: CrashPoint, released: Record<string, unknown>) => Promise<void>,
): Promise<readonly string[]> {
  of.recordCrashPoints();
  const released = await of.call(method, request);
  const points = [...of.crashPoints];
  for (const point of points) {
    const later = await of.restartedAt(policyText, point);
    try {
      await then(later, point, released);
    } catch (error) {
      throw new Error(`died ${point.step}, with ${point.entries.length} entries`, { cause: error });
    } finally {
      await later.close();
    }
  }
  return points.map(({ step }) => step);
}

const takingIn = (later: RepeatFixture): readonly EntryDraft[] =>
  usesIn(later).filter(({ inputs }) => inputs !== undefined && 'charges' in inputs);

describe('a retry after a crash at each step', () => {
  /** Asserts that a retry completes a request that has a single-use approval, a guard and a budget. */
  async function finishes(
    later: RepeatFixture,
    approval: string,
    signedBefore: number,
    released: Record<string, unknown>,
  ): Promise<void> {
    const told = usesIn(later).filter(({ operation }) => operation === 'sign-jwt').length;
    const answer = await later.call('SignJwt', jwt(7));
    const { jti, iat } = decodeJwt(String(released['jwt']));
    // Once a token was called, the JWT's contents must not change.
    if (signedBefore > 0) expect(decodeJwt(String(answer['jwt']))).toMatchObject({ jti, iat });
    expect(later.usesOf(approval)).toBe(1);
    expect(takingIn(later)).toHaveLength(1);
    const tries = usesIn(later).flatMap(({ attempts = [] }) => attempts);
    expect(tries.filter(({ outcome }) => outcome === 'ok')).toHaveLength(told + 1);
    // Every token call is audited regardless of outcome, as is one that was about to be sent, since it may have been.
    expect(tries.length - signedBefore).toBeOneOf([1, 2]);

    // A different request with the same id, and the same request with a new id, are still rejected.
    expect(await failureOf(later.call('SignJwt', jwt(8)))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(await failureOf(later.call('SignJwt', jwt(7, { requestId: randomBytes(16) })))).toMatchObject({
      reason: 'RATE_LIMITED',
    });
    // A further retry is served from the cache.
    const asked = later.signed.length;
    expect(await later.call('SignJwt', jwt(7))).toEqual(answer);
    expect(later.signed).toHaveLength(asked);
    const [first, ...others] = usesIn(later).filter(({ operation }) => operation === 'sign-jwt');
    for (const other of others) expect(other.repeats).toBe(later.log.entries.indexOf(first!));
  }

  test('signs the approved JWT, uses up the approval and budget only once, and audits every token call', async () => {
    const approval = await approved(fixture, jwt(7));
    const steps = await dyingAtEveryStep(fixture, 'SignJwt', jwt(7), (later, point, released) =>
      finishes(later, approval, point.signed.length, released),
    );
    for (const step of [
      'after a transaction',
      'when the token is asked for random bytes',
      'when the token is asked to sign',
      'when the token has signed',
      'before the entry of sign-jwt',
      'after the entry of sign-jwt',
    ])
      expect(steps).toContain(step);
  });

  test('signs the approved JWT and uses up the approval only once, even after a second crash during the retry', async () => {
    const approval = await approved(fixture, jwt(7));
    fixture.recordCrashPoints();
    const released = await fixture.call('SignJwt', jwt(7));
    const first = fixture.crashPoints.find(({ step }) => step === 'when the token is asked to sign')!;
    const second = await fixture.restartedAt(policyText, first);
    await dyingAtEveryStep(second, 'SignJwt', jwt(7), (third, point) =>
      finishes(third, approval, 1 + point.signed.length, released),
    );
    await second.close();
  });

  test('an unapproved request still requires approval and signs nothing', async () => {
    fixture.recordCrashPoints();
    await failureOf(fixture.call('SignJwt', jwt(7)));
    for (const point of [...fixture.crashPoints]) {
      const later = await fixture.restartedAt(policyText, point);
      expect(await failureOf(later.call('SignJwt', jwt(7)))).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
      expect(later.signed).toEqual([]);
      await later.close();
    }
  });

  test('charges a rate limit only once', async () => {
    const limited = sign('m', { key: LIMITED });
    await fixture.createKeys({ [LIMITED]: 'ES256' });
    await dyingAtEveryStep(fixture, 'Sign', limited, async (later) => {
      await later.call('Sign', limited);
      expect(takingIn(later)).toHaveLength(1);
      for (let i = 0; i < 2; i++) await later.call('Sign', { ...limited, requestId: randomBytes(16) });
      const refused = later.call('Sign', { ...limited, requestId: randomBytes(16) });
      expect(await failureOf(refused)).toMatchObject({ reason: 'RATE_LIMITED' });
    });
  });

  test('returns a stored certificate without signing it again', async () => {
    const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const request = {
      key: CA,
      profile: 'self',
      publicKey: { spki: publicKey.export({ type: 'spki', format: 'der' }).subarray(0, 0) },
      requestId: ID,
    };
    await dyingAtEveryStep(fixture, 'SignCertificate', request, async (later, point, released) => {
      const { certificate } = await later.call('SignCertificate', request);
      const isKept = point.keptResults > 0;
      expect(later.signed).toHaveLength(isKept ? 0 : 1);
      if (isKept) expect(certificate).toEqual(released['certificate']);
      const told = usesIn(later).filter(({ performed }) => performed === 'yes');
      expect(told).toHaveLength(1);
      expect(told[0]).toMatchObject({ output: { kind: 'signature' }, input: { kind: 'message' } });
      expect(told[0]?.detail).toMatchObject({ certificate: { profile: 'self' } });
    });
  });

  test('a retried SignCertificate request returns the original certificate and key version, even after the CA key was rotated', async () => {
    const request = { key: CA, profile: 'self', publicKey: { spki: Buffer.alloc(0) }, requestId: ID };
    const { certificate } = await fixture.call('SignCertificate', request);
    const later = await fixture.restartedAt(policyText);
    const next = await later.administration.prepareNext(CA, []);
    await later.catalog.changeStates([next], 'active');
    expect(await later.call('SignCertificate', request)).toMatchObject({ certificate, version: 1 });
    await later.close();
  });
});

test('a retry gets an approved certificate that was stored, although the local log has no entry for it', async () => {
  const approving = (people: readonly Person[]) =>
    policyText(people).replace(
      '[sign-certificate]',
      '$&\n    quorum: {approvals: 2, of: treasury, within: 15m}',
    );
  const request = { key: CA, profile: 'self', publicKey: { spki: Buffer.alloc(0) }, requestId: ID };
  const first = await fixture.restartedAt(approving);
  await first.approve((await failureOf(first.call('SignCertificate', request))).metadata['approval']!);
  first.recordCrashPoints();
  const { certificate } = await first.call('SignCertificate', request);
  const later = await first.restartedAt(
    approving,
    first.crashPoints.find(({ step }) => step === 'before the entry of sign-certificate'),
  );
  await first.close();
  await expect(later.call('SignCertificate', request).finally(() => later.close())).resolves.toMatchObject({
    certificate,
  });
});

test('after a restart, a retry gets the stored certificate only if it comes from the CI run that was approved', async () => {
  const bound = (people: readonly Person[]) =>
    policyText(people).replace(
      '[sign-certificate]',
      '$&\n    quorum: {approvals: 2, of: treasury, within: 15m, bind: [run_id]}',
    );
  const request = { key: CA, profile: 'self', publicKey: { spki: Buffer.alloc(0) }, requestId: ID };
  const issue = (at: RepeatFixture, run: string) => {
    const evidence = [{ kind: 'oidc', issuer: 'github', claims: { run_id: run } }];
    return at.call('SignCertificate', request, {
      as: withCredential(callerOf(SETTLE), { evidence } as never),
    });
  };
  const first = await fixture.restartedAt(bound);
  await first.approve((await failureOf(issue(first, '1'))).metadata['approval']!);
  const { certificate } = await issue(first, '1');
  const later = await first.restartedAt(bound);
  expect((await failureOf(issue(later, '2'))).message).toContain('belongs to another run');
  expect(await issue(later, '1')).toMatchObject({ certificate });
  await later.close();
  await first.close();
});

test('a retry gets the cached signature only if it comes from the CI run that was approved', async () => {
  const broker = await fixture.restartedAt((people) =>
    policyText(people).replace(
      '[sign, verify]',
      '[sign]\n    quorum: {approvals: 2, of: treasury, within: 15m, blind: true, bind: [run_id]}',
    ),
  );
  const request = { key: PLAIN, algorithm: 'ES256', message: Buffer.from('release'), requestId: ID };
  const signIn = (run: string) => {
    const evidence = [{ kind: 'oidc', issuer: 'github', claims: { run_id: run } }];
    return broker.call('Sign', request, { as: withCredential(callerOf(SETTLE), { evidence } as never) });
  };
  await broker.approve((await failureOf(signIn('1'))).metadata['approval']!);
  const { signature } = await signIn('1');
  expect((await failureOf(signIn('2'))).message).toContain('belongs to another run');
  expect(await signIn('1')).toMatchObject({ signature });
  await broker.close();
});
