import { beforeEach, describe, expect, it } from 'vitest';
import {
  answered,
  DATA,
  failureOf,
  openToken,
  serve,
  sign,
} from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { DeviceRefusal, MAX_ATTEMPTS, mayMeanOverload } from '../adapter.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

const SELF_TEST = Buffer.from('self-test');
const OWN = { deadline: Number.POSITIVE_INFINITY, isOwn: true };
const CODES = [
  ['0x80000004', 'INVARIANT_BROKEN'],
  ['CKR_ARGUMENTS_BAD', 'INVARIANT_BROKEN'],
  ['CKR_DEVICE_ERROR', 'TOKEN_UNREACHABLE'],
  ['CKR_DEVICE_REMOVED', 'TOKEN_UNREACHABLE'],
  ['CKR_USER_NOT_LOGGED_IN', 'SESSION_LOST'],
];
let supervised: ReturnType<typeof openToken>;
let code: { ckr: string; reason: string };

const sent = (frame = WorkerFrame.Sign) => supervised.worker.received(frame);
const health = () => [supervised.token.state, supervised.worker.kills];
const selfTest = (object = 7) => supervised.token.sign({ object, algorithm: 'ES256', data: SELF_TEST }, OWN);

async function reply(outcome, frame = WorkerFrame.Sign) {
  const { id } = sent(frame).at(-1);
  if (outcome === 'passes') supervised.worker.say(WorkerFrame.Done, id, DATA.subarray(0, 8));
  else supervised.worker.say(WorkerFrame.Failed, id, { ...code, performed: 'unknown', message: 'the call' });
  await answered();
}

const passSelfTest = (object) => Promise.all([selfTest(object), reply('passes')]);

/** Fails the broker's own input at every attempt. */
async function keepFailing() {
  const attempts = mayMeanOverload(code.ckr) ? MAX_ATTEMPTS : 1;
  for (let i = 0; i < attempts; i++) await reply('fails');
}

/** Fails a signature, and answers the replays that follow it with the outcomes for keys 7 and 8. */
async function request(...outcomes) {
  const failure = failureOf(sign(supervised));
  let replies = sent().length;
  await reply('fails');
  for (; replies < sent().length; replies++) {
    const { payload } = sent().at(-1);
    expect(payload.subarray(9)).toEqual(SELF_TEST);
    await reply(outcomes[payload.readUInt32BE() - 7]);
  }
  return await failure;
}

beforeEach(async () => {
  code = { ckr: 'CKR_DEVICE_ERROR', reason: 'TOKEN_UNREACHABLE' };
  supervised = await serve(openToken({ config: { overrides: { maxMessageBytes: 256 } } }));
});

describe.each(CODES)('a PKCS#11 call that fails with %s', (ckr, reason) => {
  beforeEach(() => {
    code = { ckr, reason };
  });

  it('a failed token operation returns a retryable error, and the token stays ready, if the key still passes its self-test', async () => {
    await passSelfTest();
    for (let i = 0; i < 10; i++)
      expect(await request('passes')).toMatchObject({ reason: 'SESSION_LIMIT', ckr });
    expect(health()).toEqual(['ready', []]);
  });

  it('a failed decryption returns CIPHERTEXT_REJECTED and the token stays ready if an earlier valid ciphertext still decrypts', async () => {
    const operation = { object: 7, algorithm: 'A256GCM', iv: DATA, sealed: DATA, associatedData: DATA };
    await Promise.all([supervised.token.decrypt(operation, OWN), reply('passes', WorkerFrame.Decrypt)]);
    const failure = failureOf(supervised.token.decrypt(operation, { deadline: 2000 }));
    for (let i = 0; i < MAX_ATTEMPTS; i++) {
      await reply('fails', WorkerFrame.Decrypt);
      await reply('passes', WorkerFrame.Decrypt);
    }
    await reply('passes', WorkerFrame.Decrypt);
    expect([(await failure).reason, ...health()]).toEqual(['CIPHERTEXT_REJECTED', 'ready', []]);
  });

  it('returns KEY_UNUSABLE and does not restart the token worker if another key on the token still works', async () => {
    for (const object of [7, 8]) await passSelfTest(object);
    for (let i = 0; i < 10; i++) expect((await request('fails', 'passes')).reason).toBe('KEY_UNUSABLE');
    expect(supervised.worker.kills).toEqual([]);
  });

  it('never restarts the worker for a key that fails its first self-test', async () => {
    for (let i = 0; i < 5; i++) {
      const [failure] = await Promise.all([
        failureOf(selfTest()),
        keepFailing().then(() => reply('passes', WorkerFrame.Random)),
      ]);
      expect(failure.reason).toBe('KEY_UNUSABLE');
    }
    expect(health()).toEqual(['ready', []]);
  });
});

it("replaces a worker that exits with a vendor's code, and does not quarantine its token", () => {
  const { worker, token } = openToken();
  worker.say(WorkerFrame.Gone, 0, {
    reason: 'INVARIANT_BROKEN',
    performed: 'unknown',
    message: 'C_Initialize',
    ckr: '0x80000004',
  });
  expect(token.state).toBe('down');
});

it('blames a key for CKR_FUNCTION_REJECTED only if its self-test is rejected too', async () => {
  code = { ckr: 'CKR_FUNCTION_REJECTED', reason: 'KEY_UNUSABLE' };
  await passSelfTest();
  expect(await request('passes')).not.toBeInstanceOf(DeviceRefusal);
  expect(await request('fails')).toBeInstanceOf(DeviceRefusal);
  expect(health()).toEqual(['ready', []]);
});

it('marks a token degraded if a request fails and all keys fail their self-tests, and kills its worker the third time', async () => {
  // This device has no quota.
  supervised = await serve(openToken({ config: { profile: 'opensc' } }));
  for (const object of [7, 8]) await passSelfTest(object);
  for (let i = 0; i < 2; i++) expect((await request('fails', 'fails')).reason).toBe('TOKEN_UNREACHABLE');
  expect(health()).toEqual(['degraded', []]);
  await request('fails', 'fails');
  expect(supervised.worker.kills).toEqual([expect.stringContaining(code.ckr)]);
});

it('kills the token worker after a single failed request if a check confirms that it is no longer logged in', async () => {
  code = { ckr: 'CKR_USER_NOT_LOGGED_IN', reason: 'SESSION_LOST' };
  await passSelfTest();
  await request('fails');
  expect(supervised.worker.kills).toHaveLength(1);
});

it("fails a request by its deadline if the follow-up self-test is slow, and updates the token's health afterwards", async () => {
  await passSelfTest();
  const failure = failureOf(sign(supervised));
  await reply('fails');
  supervised.timers.advance(500);
  expect([(await failure).reason, supervised.token.state]).toEqual(['SESSION_LIMIT', 'ready']);
  await keepFailing();
  expect(supervised.token.state).toBe('degraded');
});

it('reports KEY_UNUSABLE and keeps the token ready if destroying a key fails on an otherwise working token', async () => {
  const failure = failureOf(supervised.token.administration.destroy({ ckaId: '01', kind: 'private' }));
  await answered();
  await reply('fails', WorkerFrame.Administer);
  await reply('passes', WorkerFrame.Random);
  expect([(await failure).reason, ...health()]).toEqual(['KEY_UNUSABLE', 'ready', []]);
});

it("checks a Cloud KMS token's health by reading its token information instead of generating random bytes", async () => {
  supervised = await serve(openToken({ config: { profile: 'kmsp11' } }));
  await Promise.all([supervised.token.probe(OWN), reply('passes', WorkerFrame.TokenInfo)]);
  expect(sent(WorkerFrame.Random)).toEqual([]);
});

it("signs a message of exactly the device's size limit, and rejects a longer one without calling the worker", async () => {
  const signBytes = (bytes: number) =>
    supervised.token.sign({ object: 7, algorithm: 'HS256', data: Buffer.alloc(bytes) }, { deadline: 2000 });
  expect(await failureOf(signBytes(257))).toMatchObject({
    reason: 'OPERATION_UNSUPPORTED',
    performed: 'no',
    message: expect.stringMatching(/257 bytes.*at most 256 for HS256: send a hash/),
  });
  await Promise.all([signBytes(256), reply('passes')]);
  expect(sent()).toHaveLength(1);
});
