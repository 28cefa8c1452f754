import { beforeEach, describe, expect, test } from 'vitest';
import type { ApprovalPolicy, Approver } from '../../../../policy/quorum.ts';
import { makePasskey, type Passkey, passkeyAssertion } from '../../../../test/fakes/approvals/passkey.ts';
import { SignInRefused, SignIns } from './webauthn-sign-in.ts';

const ORIGIN = 'https://localhost:7445';
const PEER = '192.0.2.1';
const MINUTE = 60_000;

let now: number;
let approvers: Map<string, Approver>;
let frozen: Set<string>;
let signIns: SignIns;
let announceFreeze: () => void;
let ann: Passkey;

function person(id: string, ...passkeys: readonly Passkey[]): Approver {
  return {
    id,
    keys: passkeys.map(({ credentialId, publicKey }) => ({ method: 'webauthn', credentialId, publicKey })),
    spiffeId: undefined,
    alsoRequestsAs: [],
  };
}

function make(isOneOfSeveral = false): SignIns {
  return new SignIns({
    isClustered: isOneOfSeveral,
    policy: () => ({ approvers }) as unknown as ApprovalPolicy,
    isFrozen: ({ id }) => frozen.has(id),
    onFreeze: (listener) => {
      announceFreeze = listener;
    },
    party: () => ({ id: 'localhost', origins: [ORIGIN] }),
    now: () => now,
  });
}

beforeEach(() => {
  now = 1_000_000;
  ann = makePasskey();
  approvers = new Map([['ann', person('ann', ann)]]);
  frozen = new Set();
  signIns = make();
});

const assertion = (passkey: Passkey, of: Parameters<typeof passkeyAssertion>[1]) =>
  passkeyAssertion(passkey, { rpId: 'localhost', ...of });
const signIn = (passkey = ann, peer = PEER) =>
  signIns.signIn(assertion(passkey, { challenge: signIns.challenge(), origin: ORIGIN }), peer);

describe('WebAuthn sign-in', () => {
  test('a freeze permanently ends idle and pending sign-ins', async () => {
    const { secret } = await signIn();
    const pending = signIn();
    frozen.add('ann');
    announceFreeze();
    await expect(pending).rejects.toThrow(SignInRefused);
    frozen.clear();
    expect(signIns.find(secret, PEER)).toBeUndefined();
  });

  test('issues a session secret for an enrolled passkey', async () => {
    const { secret, signIn: made } = await signIn();
    expect(secret).toMatch(/^[A-Za-z0-9_-]{43}$/);
    expect(made.approver.id).toBe('ann');
    expect(signIns.find(secret, PEER)?.approver.id).toBe('ann');
    expect(signIns.find(`${secret.slice(1)}A`, PEER)).toBeUndefined();
    expect(signIns.find(undefined, PEER)).toBeUndefined();
  });

  test('returns the same error for an unenrolled passkey, a frozen approver and a bad assertion', async () => {
    const challenge = () => signIns.challenge();
    const attempts = [
      assertion(makePasskey(), { challenge: challenge(), origin: ORIGIN }),
      assertion(ann, { challenge: challenge(), origin: 'https://evil.example' }),
      assertion(ann, { challenge: challenge(), origin: ORIGIN, rpId: 'evil.example' }),
      assertion(ann, { challenge: challenge(), origin: ORIGIN, flags: 0x01 }),
      assertion(ann, { challenge: challenge(), origin: ORIGIN, flags: 0x04 }),
      assertion(ann, { challenge: challenge(), origin: ORIGIN, crossOrigin: true }),
      assertion(ann, { challenge: challenge(), origin: ORIGIN, type: 'webauthn.create' }),
      { ...assertion(ann, { challenge: challenge(), origin: ORIGIN }), clientDataJson: 'bm8' },
      // A different key with this credential ID.
      {
        ...assertion(makePasskey(), { challenge: challenge(), origin: ORIGIN }),
        credentialId: ann.credentialId,
      },
    ];
    const words = new Set<string>();
    for (const attempt of attempts) {
      const refusal = await signIns.signIn(attempt, PEER).catch((error: unknown) => error);
      expect(refusal).toBeInstanceOf(SignInRefused);
      words.add((refusal as Error).message);
    }
    frozen.add('ann');
    await signIn().catch((error: Error) => words.add(error.message));
    expect([...words]).toEqual(['this passkey is not enrolled here, or the challenge has expired']);
  });

  test('rejects a challenge that has expired, was already used or was not issued by this broker', async () => {
    await expect(
      signIns.signIn(assertion(ann, { challenge: new Uint8Array(56), origin: ORIGIN }), PEER),
    ).rejects.toThrow(SignInRefused);
    const foreign = make().challenge();
    await expect(
      signIns.signIn(assertion(ann, { challenge: foreign, origin: ORIGIN }), PEER),
    ).rejects.toThrow();
    const late = signIns.challenge();
    now += 3 * MINUTE;
    await expect(signIns.signIn(assertion(ann, { challenge: late, origin: ORIGIN }), PEER)).rejects.toThrow();

    const challenge = signIns.challenge();
    const answer = assertion(ann, { challenge, origin: ORIGIN });
    const both = await Promise.allSettled([signIns.signIn(answer, PEER), signIns.signIn(answer, PEER)]);
    expect(both.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    now += 2 * MINUTE;
    // The rate limit window has passed, but a used challenge is remembered until it expires.
    signIns.challenge();
    await expect(signIns.signIn(answer, PEER)).rejects.toThrow();
  });

  test('tells the approver that another broker issued the sign-in challenge, even if the passkey is not enrolled', async () => {
    const [a, b] = [make(true), make(true)];
    for (const passkey of [ann, makePasskey()]) {
      const answer = assertion(passkey, { challenge: a.challenge(), origin: ORIGIN });
      await expect(b.signIn(answer, PEER)).rejects.toThrow('the challenge was issued by another broker');
    }
    const { secret } = await a.signIn(assertion(ann, { challenge: a.challenge(), origin: ORIGIN }), PEER);
    expect([a, b].map((one) => one.find(secret, PEER)?.approver.id)).toEqual(['ann', undefined]);
  });

  const wrongAnswer = (peer: string, credentialId?: string) => {
    const made = assertion(makePasskey(), { challenge: signIns.challenge(), origin: ORIGIN });
    return signIns
      .signIn({ ...made, credentialId: credentialId ?? made.credentialId }, peer)
      .then(() => 'signed in')
      .catch(({ reason }: SignInRefused) => reason);
  };

  test('rate-limits failed attempts per address and per IPv6 network', async () => {
    for (let i = 0; i < 20; i++) expect(await wrongAnswer(PEER)).toBe('refused');
    expect(await wrongAnswer(PEER)).toBe('too-many-requests');
    expect(await wrongAnswer(PEER, ann.credentialId), 'who is enrolled is not told').toBe(
      'too-many-requests',
    );
    for (let i = 0; i < 20; i++) expect(await wrongAnswer(`2001:db8:1:2::${i}`)).toBe('refused');
    expect(await wrongAnswer('2001:db8:1:2:ffff::1')).toBe('too-many-requests');
    expect(await wrongAnswer('2001:db8:1:3::1')).toBe('refused');
    now += MINUTE;
    expect(await wrongAnswer(PEER)).toBe('refused');
  });

  test('accepts a valid passkey after failures from the same address, as behind a load balancer', async () => {
    for (let i = 0; i < 100; i++) await wrongAnswer(PEER);
    expect((await signIn()).signIn.approver.id).toBe('ann');
  });

  test('lets an approver sign in from a previously used IP address while failures from other addresses rate-limit their passkey', async () => {
    await signIn();
    for (let i = 0; i < 70; i++) await wrongAnswer(`10.0.0.${i}`, ann.credentialId);
    expect((await signIn()).signIn.approver.id).toBe('ann');
    await expect(signIn(ann, '192.0.2.77')).rejects.toThrow(SignInRefused);
  });

  test('counts concurrent failed attempts against the rate limit', async () => {
    const peers = Array.from({ length: 70 }, (_, i) => `10.0.0.${i}`);
    await Promise.all(peers.map((peer) => wrongAnswer(peer, ann.credentialId)));
    await expect(signIn()).rejects.toThrow(SignInRefused);
  });

  test('accepts a valid passkey after a flood of unenrolled passkeys from many addresses', async () => {
    for (let i = 0; i < 4_000; i++) signIns.challenge();
    const answers = Array.from({ length: 1_000 }, (_, i) =>
      signIns
        .signIn(
          assertion(makePasskey(), { challenge: new Uint8Array(56), origin: ORIGIN }),
          `10.1.${i >> 8}.${i & 255}`,
        )
        .catch(({ reason }: SignInRefused) => reason),
    );
    expect(new Set(await Promise.all(answers))).toEqual(new Set(['refused']));
    expect((await signIn()).signIn.approver.id).toBe('ann');
  });

  test('rate-limits failed attempts per passkey across all addresses', async () => {
    const bob = makePasskey();
    approvers.set('bob', person('bob', bob));
    for (let i = 0; i < 60; i++) {
      const peer = `10.0.0.${i}`;
      const wrong = assertion(makePasskey(), { challenge: signIns.challenge(), origin: ORIGIN });
      await expect(signIns.signIn({ ...wrong, credentialId: ann.credentialId }, peer)).rejects.toThrow();
    }
    await expect(signIn()).rejects.toThrow(SignInRefused);
    expect((await signIn(bob)).signIn.approver.id).toBe('bob');
    now += MINUTE;
    expect((await signIn()).signIn.approver.id).toBe('ann');
  });
});

describe('an approver session', () => {
  test('expires after 5 idle minutes or 15 minutes in total', async () => {
    const idle = await signIn();
    now += 5 * MINUTE;
    expect(signIns.find(idle.secret, PEER)).toBeUndefined();
    const busy = await signIn();
    for (let i = 1; i < 15; i++) {
      now += MINUTE;
      expect(signIns.find(busy.secret, PEER)?.leftMs).toBe((15 - i) * MINUTE);
    }
    now += MINUTE;
    expect(signIns.find(busy.secret, PEER)).toBeUndefined();
  });

  test('is not prolonged by the polls of an idle page', async () => {
    const { secret } = await signIn();
    now += 4 * MINUTE;
    expect(signIns.find(secret, PEER, true)).toBeDefined();
    now += MINUTE;
    expect(signIns.find(secret, PEER, true)).toBeUndefined();
  });

  test('is revoked when used from another address', async () => {
    const { secret } = await signIn();
    expect(signIns.find(secret, '192.0.2.2')).toBeUndefined();
    expect(signIns.find(secret, PEER)).toBeUndefined();
  });

  test.each<[string, () => void]>([
    ['the approver is removed', () => approvers.clear()],
    ['the passkey is removed', () => approvers.set('ann', person('ann', makePasskey()))],
    ['the approver is frozen', () => frozen.add('ann')],
    [
      'the passkey is reassigned to another approver',
      () => {
        approvers.clear();
        approvers.set('bob', person('bob', ann));
      },
    ],
  ])('is revoked immediately when %s', async (_what, change) => {
    const { secret } = await signIn();
    change();
    expect(signIns.find(secret, PEER)).toBeUndefined();
  });

  test('is revoked on sign-out and on gateway exit', async () => {
    const first = await signIn();
    const second = await signIn();
    signIns.end(first.secret);
    expect(signIns.find(first.secret, PEER)).toBeUndefined();
    expect(signIns.find(second.secret, PEER)?.approver.id).toBe('ann');
    signIns.endAll();
    expect(signIns.find(second.secret, PEER)).toBeUndefined();
  });

  test('is evicted, oldest first, when the approver opens a fifth', async () => {
    const secrets: string[] = [];
    for (let i = 0; i < 5; i++) secrets.push((await signIn()).secret);
    expect(secrets.map((secret) => signIns.find(secret, PEER) !== undefined)).toEqual([
      false,
      true,
      true,
      true,
      true,
    ]);
  });

  test('is limited to 120 requests per minute', async () => {
    const { secret } = await signIn();
    for (let i = 0; i < 120; i++) expect(signIns.find(secret, PEER)).toBeDefined();
    expect(() => signIns.find(secret, PEER)).toThrow('too many');
    now += MINUTE;
    expect(signIns.find(secret, PEER)).toBeDefined();
  });
});
