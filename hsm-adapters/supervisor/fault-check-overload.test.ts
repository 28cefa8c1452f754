import { beforeEach, expect, it } from 'vitest';
import { FakeTimers } from '../../test/fakes/tokens/fake-token-worker.ts';
import { AdapterError, type AdapterReason, MAX_ATTEMPTS, RepeatedRejection } from '../adapter.ts';
import { cloudhsm } from '../profiles/cloudhsm.ts';
import { BUSY_MS, FaultCheck } from './fault-check.ts';
import { QUOTA_WINDOW_MS } from './quota-window.ts';

const CALLER = { deadline: Number.POSITIVE_INFINITY };
const error = (reason: AdapterReason, ckr?: string, performed: 'no' | 'unknown' = 'unknown') =>
  new AdapterError(reason, 'the call', { performed, ckr });
const THROTTLED = error('TOKEN_UNREACHABLE', 'CKR_DEVICE_ERROR');
const REJECTED = error('CIPHERTEXT_REJECTED', 'CKR_GENERAL_ERROR');

let timers: FakeTimers;
let check: FaultCheck;
let calls: string[];
let restarts: number;
let answer: (input: string) => AdapterError | undefined;

async function device(input: Uint8Array) {
  calls.push(String(input));
  const failure = answer(String(input));
  if (failure !== undefined) throw failure;
  return input;
}

function decrypt(input: string, { algorithm = 'A256GCM', object = 1, context = CALLER } = {}) {
  return check
    .decrypt({ object, algorithm, sealed: Buffer.from(input) }, context)
    .then(String, (failure) => failure);
}

/** Answers the next calls with these errors. Undefined lets a call pass. */
function script(...answers: (AdapterError | undefined)[]): void {
  answer = () => answers.shift();
}

function rejectBad(failure = REJECTED): void {
  answer = (input) => (input === 'bad' ? failure : undefined);
}

async function makeBusy(): Promise<void> {
  script(THROTTLED);
  expect(await decrypt('valid')).toBe('valid');
}

beforeEach(async () => {
  timers = new FakeTimers();
  calls = [];
  restarts = 0;
  const operations = {
    sign: ({ data }) => device(data),
    decrypt: ({ sealed }) => device(sealed),
    probe: () => device(Buffer.from('probe')),
    encrypt: (_object, plaintext) => device(plaintext),
  };
  check = new FaultCheck(operations, cloudhsm, timers, (_error, needsWorker) => {
    restarts += Number(needsWorker);
  });
  script();
  for (const object of [1, 2])
    await decrypt(`canary ${object}`, { object, context: { ...CALLER, isOwn: true } });
  calls = [];
});

it('rejects bad ciphertexts after a bounded number of repeats, and they never make the token look busy', async () => {
  rejectBad();
  for (let i = 0; i < 10; i++) expect(await decrypt('bad')).toBeInstanceOf(RepeatedRejection);
  expect(calls.filter((input) => input === 'bad')).toHaveLength(10 * MAX_ATTEMPTS);
});

it('believes a code that can only mean a wrong AES-GCM tag at once', async () => {
  rejectBad(error('CIPHERTEXT_REJECTED', 'CKR_AEAD_DECRYPT_FAILED'));
  expect([(await decrypt('bad')).reason, calls]).toEqual(['CIPHERTEXT_REJECTED', ['bad']]);
});

it("withholds the verdict and the ciphertext's return code while the token is busy, and no longer", async () => {
  await makeBusy();
  rejectBad();
  timers.advance(BUSY_MS - 1);
  expect(await decrypt('bad')).toMatchObject({ reason: 'SESSION_LIMIT', ckr: THROTTLED.ckr });
  timers.advance(1);
  expect((await decrypt('bad')).reason).toBe('CIPHERTEXT_REJECTED');
});

it.each([
  ['refuses every other call', () => (calls.length % 2 === 1 ? THROTTLED : undefined)],
  ['refuses the self-test too', () => REJECTED],
  [
    "refuses the worker's known-good ciphertext once",
    (input: string) => {
      if (calls.length === 1) return error('TOKEN_UNREACHABLE', REJECTED.ckr);
      return input === 'valid' ? REJECTED : undefined;
    },
  ],
])('blames no input if the device %s', async (_, behaviour) => {
  answer = behaviour;
  expect((await decrypt('valid')).reason).toBe('SESSION_LIMIT');
});

it('blames no input just after every call has failed', async () => {
  answer = () => THROTTLED;
  expect((await decrypt('valid')).reason).toBe('SESSION_LIMIT');
  rejectBad(THROTTLED);
  expect((await decrypt('bad')).reason).toBe('SESSION_LIMIT');
});

it('does not blame a key for a burst of refusals that ends before another key is tested', async () => {
  script(...new Array(1 + MAX_ATTEMPTS).fill(THROTTLED));
  expect(await decrypt('valid')).toBe('valid');
});

it('blames no key and replaces no worker while the token is busy', async () => {
  await makeBusy();
  answer = (input) => (input === 'canary 2' ? undefined : THROTTLED);
  expect((await decrypt('valid')).reason).toBe('SESSION_LIMIT');
  answer = () => THROTTLED;
  for (let i = 0; i < 5; i++) await decrypt('valid');
  expect(restarts).toBe(0);
  timers.advance(QUOTA_WINDOW_MS);
  await decrypt('valid');
  expect(restarts).toBe(1);
});

it('does not repeat a self-test whose calls time out', async () => {
  answer = () => {
    timers.advance(3000);
    return THROTTLED;
  };
  await decrypt('valid');
  await new Promise(setImmediate);
  expect(calls).toEqual(['valid', 'canary 1', 'canary 2']);
});

it.each([
  error('CIPHERTEXT_REJECTED', 'CKR_ENCRYPTED_DATA_INVALID'),
  error('INVARIANT_BROKEN', 'CKR_ARGUMENTS_BAD'),
  THROTTLED,
])(
  'makes the same calls and gives the same answers for bad RSA padding that returns $ckr',
  async (failure) => {
    const rsa = { algorithm: 'RSA-OAEP-256' };
    rejectBad(failure);
    expect(await decrypt('bad', rsa)).toBeInstanceOf(RepeatedRejection);
    expect(calls).toEqual([...new Array(MAX_ATTEMPTS).fill(['bad', 'canary 1']).flat(), 'canary 1']);
    await makeBusy();
    rejectBad(failure);
    expect(await decrypt('bad', rsa)).toMatchObject({ reason: 'SESSION_LIMIT', ckr: THROTTLED.ckr });
  },
);

it.each([
  error('QUEUE_FULL', undefined, 'no'),
  error('CANCELLED', undefined, 'no'),
  error('SESSION_LIMIT', 'CKR_HOST_MEMORY', 'no'),
])(
  'reports that the input may have been used if its repeat does not start because of $reason',
  async (failure) => {
    script(REJECTED, failure);
    expect((await decrypt('bad')).performed).toBe('unknown');
  },
);

it.each([undefined, () => Promise.reject(new Error('exhausted'))])(
  'does not repeat an encryption that it cannot count (%#)',
  async (beforeRepeat) => {
    script(THROTTLED);
    const row = Buffer.from('row');
    await expect(check.encrypt(1, row, row, { ...CALLER, beforeRepeat })).rejects.toMatchObject({
      reason: 'SESSION_LIMIT',
    });
    expect(calls).toEqual(['row', 'canary 1']);
  },
);

const probe = () => check.probe(CALLER).catch((failure) => failure);

it.each([
  ['requests', () => decrypt('valid')],
  ['only probes', probe],
])('keeps the worker through several quota windows that refuse every call, with %s', async (_, call) => {
  for (let minute = 0; minute < 3; minute++) {
    answer = () => THROTTLED;
    for (let second = 0; second < 60; second++) {
      expect((await call()).reason).toBe('SESSION_LIMIT');
      timers.advance(1000);
    }
    script();
    expect(await call()).not.toBeInstanceOf(Error);
  }
  expect(restarts).toBe(0);
});

it('replaces the worker once refusals outlast any quota, although its probes pass', async () => {
  answer = (input) => (input === 'probe' ? undefined : THROTTLED);
  for (const _ of [1, 2]) {
    await decrypt('valid');
    await probe();
    timers.advance(QUOTA_WINDOW_MS / 2);
  }
  expect([(await decrypt('valid')).reason, restarts]).toEqual(['TOKEN_UNREACHABLE', 1]);
});

it('does not add up refusals that are further apart than a quota window', async () => {
  answer = () => THROTTLED;
  await decrypt('valid');
  timers.advance(QUOTA_WINDOW_MS + 1);
  expect((await decrypt('valid')).reason).toBe('SESSION_LIMIT');
});

it('does not wait for a quota if `refinements` says that the code means a lost session', async () => {
  answer = () => error('SESSION_LOST', 'CKR_DEVICE_ERROR');
  for (const _ of [1, 2, 3]) expect((await decrypt('valid')).reason).toBe('TOKEN_UNREACHABLE');
  expect(restarts).toBe(1);
});
