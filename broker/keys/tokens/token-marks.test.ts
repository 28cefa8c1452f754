import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import {
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KeyUseFixture,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import type { CallKind, FakeToken, TokenFault } from '../../../test/fakes/tokens/fake-token.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { callsOfSelfTest } from '../../incident/reconciliation/entry-calls.ts';
import { markAlarms } from '../../server/status/mark-alarms.ts';
import { describeReadmission } from './readmission.ts';
import type { TokenMarks } from './token-marks.ts';

const REFUSED = { reason: 'KEY_UNUSABLE', performed: 'no', ckr: 'CKR_MECHANISM_PARAM_INVALID' } as const;
const REJECTED = {
  reason: 'CIPHERTEXT_REJECTED',
  performed: 'unknown',
  ckr: 'CKR_ENCRYPTED_DATA_INVALID',
} as const;

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
let marks: TokenMarks;
let token: FakeToken;
let other: FakeToken;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  uses = await everyUse(fixture);
  marks = fixture.pool.marks;
  token = fixture.token;
  other = fixture.tokens[1]!;
});
afterEach(() => fixture.close());

const marked = () => marks.of(token).map(({ call, algorithm }) => `${call} ${algorithm}`);
const tests = () => fixture.log.of('key-proof');

function fail(failing: CallKind | 'nothing', fault: TokenFault = REFUSED): void {
  token.fault = ({ kind }) => (kind === failing ? fault : undefined);
}

/** Fails the decryptions of requests, but not the broker's own. */
function failRequests(fault: Extract<TokenFault, { reason: string }>): void {
  const decrypt = token.decrypt.bind(token);
  vi.spyOn(token, 'decrypt').mockImplementation((operation, context) =>
    context.isOwn
      ? decrypt(operation, context)
      : Promise.reject(new AdapterError(fault.reason, 'C_Decrypt', fault)),
  );
}

/** Sends the first attempt to `token`, and leaves `other` available for the retry. */
function onToken<T>(request: () => Promise<T>): Promise<T> {
  other.setState('draining');
  const response = request();
  other.setState('ready');
  return response.finally(() => marks.settled());
}

describe('a token that refuses to encrypt', () => {
  beforeEach(async () => {
    fail('encrypt');
    await onToken(uses.encrypt);
    fixture.forgetWhatWas();
  });

  it('gets no more encryptions, and still decrypts', async () => {
    await Promise.all(Array.from({ length: 40 }, () => uses.encrypt()));
    expect(token.count('encrypt')).toBe(0);
    fixture.forgetWhatWas();
    await Promise.all(Array.from({ length: 40 }, () => uses.decrypt()));
    expect(token.count('decrypt')).toBeGreaterThan(0);
  });

  it('is named in the status', async () => {
    await expectAlarm('token-marked', markAlarms(fixture.tokens, marks));
    expect(warningsOf(markAlarms(fixture.tokens, marks))).toEqual([
      expect.stringContaining('token one fails to encrypt A256GCM with 1 '),
    ]);
  });

  it('is still tried if no other token serves', async () => {
    fail('nothing');
    await onToken(uses.encrypt);
    expect(token.count('encrypt')).toBe(1);
  });

  it('is retested with back-off', async () => {
    const retestedAt = [];
    for (let tick = 1; tick <= 40; tick++) {
      await marks.tick();
      if (tests().length > retestedAt.length) retestedAt.push(tick);
    }
    expect(retestedAt).toEqual([1, 2, 4, 8, 16, 28, 40]);
  });

  it('returns after a retest, which counts against the GCM limit and in reconciliation', async () => {
    const take = vi.spyOn(fixture.encryptions, 'take');
    fail('nothing');
    await marks.tick();
    expect(marked()).toEqual([]);
    expect(take.mock.calls).toEqual([['app/box', 1]]);
    const allow = vi.fn();
    callsOfSelfTest(tests()[0]!, fixture.catalog, allow);
    expect(allow.mock.calls).toEqual([[token.info.serial, expect.any(String), token.calls.length]]);
  });

  it('is not retested if the encryption cannot be counted', async () => {
    vi.spyOn(fixture.encryptions, 'take').mockRejectedValue(new Error('the disk is full'));
    await marks.tick();
    expect([token.calls, marked()]).toEqual([[], ['encrypt A256GCM']]);
  });
});

it('tries an encryption at readmission, after the login, and reports its failure', async () => {
  fail('encrypt');
  token.setState('starting');
  const encrypting = token.hold('encrypt');
  const readmitted = marks.readmit(token);
  const report = () => describeReadmission({ ...fixture, marks }, token, []);
  token.login();
  await encrypting.reached;
  expect(report()).toMatchObject({ proving: true });
  encrypting.release();
  await readmitted;
  expect(report()).toMatchObject({
    proving: false,
    marks: [expect.stringMatching(/^encrypt A256GCM with app\/box#1: .*PARAM_INVALID/)],
  });
});

it('tries an encryption after a failed version passes its self-test again', async () => {
  fail('decrypt');
  await onToken(uses.decrypt);
  await marks.tick();
  fail('encrypt');
  await fixture.keys.selfTestAll(token);
  await marks.tick();
  expect(marked()).toEqual(['encrypt A256GCM']);
});

it('keeps using the other algorithms of a key whose first algorithm is refused, also after a login', async () => {
  await fixture.create('app/rsa', ['RS256', 'PS256']);
  const sign = token.sign.bind(token);
  vi.spyOn(token, 'sign').mockImplementation((operation, context) =>
    operation.algorithm === 'RS256'
      ? Promise.reject(new AdapterError(REFUSED.reason, 'C_SignInit', REFUSED))
      : sign(operation, context),
  );
  token.login();
  await fixture.keys.settled();
  const content = { kind: 'message', bytes: Buffer.from('a message') } as const;
  for (const algorithm of ['RS256', 'PS256'])
    await onToken(() =>
      fixture.keyUse.signing.sign(callerOf(), callFor(), {
        key: 'app/rsa',
        version: 0,
        algorithm,
        content,
        der: false,
      }),
    );
  expect(marked()).toEqual(['sign RS256']);
  expect(fixture.log.uses.at(-1)?.attempts).toMatchObject([{ token: token.info.serial, outcome: 'ok' }]);
});

describe("a workload's input", () => {
  it.each(['KEY_UNUSABLE', 'KEY_MISSING_ON_TOKEN', 'REQUEST_INVALID'] as const)(
    'marks nothing when it causes %s, and triggers at most two tests in a tick',
    async (reason) => {
      failRequests({ ...REFUSED, reason });
      for (let i = 0; i < 10; i++) await onToken(uses.decrypt);
      expect([marked(), fixture.keys.report(token).unusable.size, tests().length]).toEqual([[], 0, 2]);
      await marks.tick();
      await onToken(uses.decrypt);
      expect(tests()).toHaveLength(3);
    },
  );

  it('cannot quarantine a token that encrypts more than it can decrypt', async () => {
    failRequests({ ...REJECTED, ckr: 'CKR_ENCRYPTED_DATA_LEN_RANGE' });
    await onToken(uses.encrypt);
    expect([token.state, marked()]).toEqual(['ready', []]);
  });
});

describe('a rejected ciphertext', () => {
  it('is final if the token decrypts the canary, and has no peer', async () => {
    failRequests(REJECTED);
    Object.assign(other, { region: 'far' });
    for (let i = 0; i < 4; i++)
      expect((await failureOf(onToken(uses.decrypt))).reason).toBe('CIPHERTEXT_REJECTED');
    expect(other.calls).toEqual([]);
  });

  it('quarantines a token that has just produced it and decrypts the canary', async () => {
    failRequests(REJECTED);
    other.isGeneratingKey = true;
    await onToken(uses.encrypt);
    expect(token.state).toBe('blocked');
  });

  it.each(['decrypt', 'encrypt'] as const)(
    'moves a request to %s, and the key, off a token that also rejects the canary',
    async (use) => {
      fail('decrypt', REJECTED);
      // A free peer would check the ciphertext instead.
      other.isGeneratingKey = true;
      await onToken(uses[use]);
      expect(fixture.log.uses[0]?.attempts).toMatchObject([{ outcome: 'failed' }, { outcome: 'ok' }]);
      expect([token.state, ...fixture.keys.report(token).unusable.keys()]).toEqual(['ready', 'app/box#1']);
    },
  );
});

it('marks a token whose worker refuses the object without a return code', async () => {
  fail('sign', { reason: 'KEY_UNUSABLE', performed: 'no' });
  await onToken(() => uses.sign());
  expect(marked()).toEqual(['sign ES256']);
});

it('keeps a rejected ciphertext final if a self-test replaced the binding meanwhile', async () => {
  const version = fixture.catalog.find('app/box', 0)!;
  const [binding] = fixture.keys.bindings(version.id);
  await fixture.keys.selfTestAll(token);
  const error = new AdapterError(REJECTED.reason, 'C_Decrypt', REJECTED);
  const operation = { version, call: 'decrypt', algorithm: 'A256GCM' } as const;
  expect(await marks.diagnose(binding!, operation, error, callFor().deadline)).toBe(error);
});
