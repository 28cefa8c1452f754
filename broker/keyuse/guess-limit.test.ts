import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { diffPolicies } from '../../policy/diff/diff.ts';
import { diffLines } from '../../policy/diff/format-diff.ts';
import { FOREVER } from '../../policy/load/counts.ts';
import { AgedLog } from '../../test/fakes/audit/aged-log.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  OTHER,
  policyOf,
  SECRET,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { StateDifferences } from '../server/recovery/differences.ts';
import { lifetimeAllowancesOf, loadValidPolicy, planExhaustion } from '../server/recovery/exhaust.ts';
import { StateStore } from '../state/sqlite/database.ts';
import { asPort } from '../state/sqlite/port.ts';
import { BudgetRows } from '../state/tables/budget-rows.ts';
import { historyRows } from '../state/tables/count-history.ts';
import { SqliteWriter } from '../state/tables/writes.ts';
import { GuessCounter } from './enforcement/guess-counter.ts';
import { openEnforcement } from './enforcement/open-enforcement.ts';
import { CarriedCounts } from './enforcement/rate-limits/carried-counts.ts';
import { MemoryLimits } from './enforcement/rate-limits/memory-limits.ts';

const key = 'app/recovery';
const text = (settings = {}, rule = {}) =>
  JSON.stringify({
    version: 1,
    keys: [{ id: 'recovery', keys: ['app/**'], owner: 'accounts', maxDecryptions: 3, ...settings }],
    rules: [
      {
        id: 'app',
        workloads: [API, OTHER],
        keys: ['app/**'],
        operations: ['encrypt', 'generate-data-key', 'decrypt', 'decrypt-raw', 're-encrypt'],
        limits: [
          { max: 1000, per: '1h', by: 'rule' },
          { max: 1000, per: 'life', by: 'rule' },
        ],
        ...rule,
      },
    ],
  });

let fixture: KeyUseFixture;
let record: Uint8Array;
beforeEach(async () => {
  fixture = new KeyUseFixture(undefined, (store) => ({
    limits: new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 }),
  }));
  fixture.policy = policyOf(text());
  await fixture.create(key, 'A256GCM');
  record = await escrow();
  fixture.forgetWhatWas();
  return () => fixture.close();
});

function send(method, fields, { caller = callerOf(), call = callFor() } = {}) {
  const request = {
    key,
    version: 0,
    algorithm: '',
    associatedData: Buffer.from('right'),
    requestId: randomBytes(16),
    ...fields,
  };
  const { once, encryption } = fixture.keyUse;
  return once(method[0].toUpperCase() + method.slice(1))(caller, call, request, () =>
    encryption[method](caller, call, request),
  );
}
const escrow = async () => (await send('encrypt', { plaintext: SECRET })).ciphertext;
const guess = (passcode, fields = {}, options = {}) =>
  send('decrypt', { ciphertext: record, associatedData: Buffer.from(passcode), ...fields }, options).then(
    () => 'opened',
    ({ reason, metadata }) => `${reason} ${metadata.attempts_left ?? ''}`.trim(),
  );
/** Leaves out the broker's own decryptions of the canary. */
const tokenCalls = () =>
  fixture.tokens.flatMap(({ calls }) => calls).length - fixture.log.of('key-proof').length;
const reload = (settings, rule = {}) => {
  fixture.policy = policyOf(text(settings, rule), 'sha256:next');
};

it('of 30 concurrent guesses by two workloads with different contexts, only `maxDecryptions` reach a token', async () => {
  await Promise.all(
    Array.from({ length: 30 }, (_, i) =>
      guess(`${i}`, { encryptionContext: { n: `${i}` } }, { caller: callerOf(i % 2 ? API : OTHER) }),
    ),
  );
  expect([await guess('right'), tokenCalls()]).toEqual(['RATE_LIMITED 0', 3]);
  expect(await guess('right', { ciphertext: await escrow() })).toBe('opened');
});

it('counts a record as exhausted once, and only if its last attempt fails', async () => {
  const take = vi.spyOn(GuessCounter.prototype, 'take');
  onTestFinished(() => take.mockRestore());
  for (const passcode of ['wrong', 'wrong', 'right']) await guess(passcode);
  expect(take.mock.contexts[0]).toHaveProperty('exhausted', 0);
  record = await escrow();
  await Promise.all(Array.from({ length: 9 }, () => guess('wrong')));
  expect(take.mock.contexts[0]).toHaveProperty('exhausted', 1);
});

it('audits the limit of a new record, and the attempts left after a guess', async () => {
  await escrow();
  await guess('wrong');
  expect(fixture.log.of('key-use').map(({ inputs }) => inputs)).toMatchObject([
    { maxDecryptions: 3 },
    { maxDecryptions: 3, attemptsLeft: 2 },
  ]);
});

it('counts correct passcodes and retried requests against the guess limit, and tells the caller how many guesses are left', async () => {
  const same = { requestId: Buffer.alloc(16) };
  const outcomes = [];
  for (const passcode of ['wrong', 'right', 'right', 'right']) outcomes.push(await guess(passcode, same));
  expect(outcomes).toEqual(['CIPHERTEXT_REJECTED 2', 'opened', 'opened', 'RATE_LIMITED 0']);
});

it("refuses to decrypt a passcode-protected ciphertext while its key's guess limit (`maxDecryptions`) is missing from the policy", async () => {
  reload({ maxDecryptions: undefined });
  const moved = await send('reEncrypt', { ciphertext: record }).catch(({ reason }) => reason);
  expect([await guess('right'), moved, tokenCalls()]).toEqual(['KEY_UNUSABLE', 'KEY_UNUSABLE', 0]);
  reload({});
  expect(await guess('right')).toBe('opened');
});

it('neither stores nor audits a hash of a passcode request, because the hash would allow offline guessing', async () => {
  const reserve = vi.spyOn(SqliteWriter.prototype, 'reserve');
  onTestFinished(() => reserve.mockRestore());
  await Promise.all([escrow(), guess('right'), send('generateDataKey', { length: 32 })]);
  expect(fixture.log.entries.map(({ inputs }) => inputs.request)).toEqual([undefined, undefined, undefined]);
  expect(reserve.mock.calls.flatMap(([, writes]) => writes)).toEqual([]);
});

it.each([
  ['the rule and the `keys` entry are renamed', { id: 'renamed' }, { id: 'new' }],
  [
    'the rule becomes a dry run',
    {},
    { mode: 'observe', keys: [key], until: new Date(Date.now() + 86_400_000).toISOString() },
  ],
])(
  'does not reset the count of wrong passcode guesses for an encrypted record after %s',
  async (_what, settings, rule) => {
    await guess('wrong');
    reload(settings, rule);
    expect(await guess('wrong')).toBe('CIPHERTEXT_REJECTED 1');
  },
);

it.each([
  ['charges both tokens if the first may have run', { performed: 'unknown' }, 1],
  [
    'charges both tokens if the first module returned an error',
    { performed: 'no', ckr: 'CKR_DEVICE_REMOVED' },
    1,
  ],
  [
    'charges once if the first token may have been overloaded',
    { performed: 'no', ckr: 'CKR_DEVICE_ERROR' },
    2,
  ],
  ['charges once if the first module was never called', { performed: 'no' }, 2],
])('when a passcode guess fails over to a second token, the guess limit %s', async (_what, fault, left) => {
  const faults = [{ reason: 'TOKEN_UNREACHABLE', ...fault }];
  for (const token of fixture.tokens) token.fault = () => faults.pop();
  expect([await guess('wrong'), tokenCalls()]).toEqual([`CIPHERTEXT_REJECTED ${left}`, 2]);
});

it('keeps the charge for a guess that a busy token refused, although the failover never reaches a module', async () => {
  const faults = [
    { reason: 'QUEUE_FULL', performed: 'no' },
    { reason: 'TOKEN_UNREACHABLE', performed: 'no', ckr: 'CKR_FUNCTION_FAILED' },
  ];
  for (const token of fixture.tokens) token.fault = () => faults.pop();
  expect([await guess('wrong'), await guess('wrong')]).toEqual(['BUSY 2', 'CIPHERTEXT_REJECTED 1']);
});

it('counts a passcode guess against the guess limit even if the caller cancels it during the HSM call', async () => {
  const call = callFor();
  for (const token of fixture.tokens) token.fault = () => call.cancel();
  await guess('wrong', {}, { call });
  expect(await guess('wrong')).toBe('CIPHERTEXT_REJECTED 1');
});

it('audits a passcode guess with an unknown outcome if the PKCS#11 module rejects its parameters, so that rate limits count it', async () => {
  for (const token of fixture.tokens)
    token.fault = () => ({ reason: 'REQUEST_INVALID', performed: 'no', ckr: 'CKR_MECHANISM_PARAM_INVALID' });
  expect(await guess('wrong')).toBe('REQUEST_INVALID 1');
  expect(fixture.log.uses).toMatchObject([{ performed: 'unknown' }]);
});

it('stores no passcode guess counter for a decryption that failed before it reached any HSM', async () => {
  for (const token of fixture.tokens) token.fault = () => ({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
  await guess('wrong');
  expect(new BudgetRows(fixture.store).all().filter(({ counter }) => !counter.startsWith('app/'))).toEqual(
    [],
  );
});

it('a key with a guess limit (`maxDecryptions`) refuses re-encryption, raw decryption and RSA encryption that a rule allows', async () => {
  await fixture.create('app/rsa', 'RSA-OAEP-256');
  for (const [method, fields] of [
    ['reEncrypt', { ciphertext: record }],
    ['decrypt', { ciphertext: record, raw: { version: 1, algorithm: '', iv: Buffer.alloc(0) } }],
    ['encrypt', { key: 'app/rsa', plaintext: SECRET, associatedData: Buffer.alloc(0) }],
  ])
    expect(await failureOf(send(method, fields))).toMatchObject({
      reason: 'POLICY_DENIED',
      message: expect.stringContaining('maxDecryptions'),
    });
  expect(tokenCalls()).toBe(0);
});

it('a passcode-protected ciphertext does not decrypt if its header is changed to that of an ordinary ciphertext', async () => {
  expect(await guess('right', { ciphertext: Uint8Array.from(record).with(6, 1) })).toBe(
    'CIPHERTEXT_REJECTED 2',
  );
});

it('a ciphertext created before its key had a guess limit (`maxDecryptions`) still decrypts, and wrong guesses are counted', async () => {
  reload({ maxDecryptions: undefined });
  record = await escrow();
  reload({});
  expect([await guess('right'), await guess('wrong')]).toEqual(['opened', 'CIPHERTEXT_REJECTED 1']);
});

it('a key that already counts passcode guesses for 10 million ciphertexts still decrypts those, but refuses new ones', async () => {
  await guess('wrong');
  new BudgetRows(fixture.store).raise([
    { counter: 'maxDecryptions of recovery/1', subject: key, amount: 1e7 },
  ]);
  expect([await guess('right'), await guess('right', { ciphertext: await escrow() })]).toEqual([
    'opened',
    'KEY_UNUSABLE',
  ]);
});

it('a restore that loses passcode guess counts blocks even secrets with no guesses, until `decryptionEpoch` is raised', async () => {
  const allowances = lifetimeAllowancesOf(loadValidPolicy(Buffer.from(text()), 'policy.yaml'));
  const { calls, usedUp } = planExhaustion(fixture.store, allowances, { at: '2026-01-01T00:00:00Z' });
  for (const { method, parameters } of calls)
    if (method === 'spend') new BudgetRows(fixture.store).spend(...parameters);
  expect(usedUp.spentRules).toEqual(['app', 'maxDecryptions of recovery']);
  reload({}, { id: 'new' });
  expect((await failureOf(send('decrypt', { ciphertext: record }))).message).toContain('decryptionEpoch');
  reload({ decryptionEpoch: 2 }, { id: 'new' });
  expect(await guess('right')).toBe('opened');
});

it('a renamed entry stays locked', async () => {
  const budgets = new BudgetRows(fixture.store);
  budgets.spend('maxDecryptions of recovery/1');
  budgets.raise(
    historyRows({ links: [{ to: 'renamed/1', from: 'recovery/1', until: FOREVER }], retired: [] }),
  );
  const carried = new CarriedCounts(fixture.store, Date.now);
  const guesses = new GuessCounter({
    state: new SqliteWriter(fixture.store),
    budgets: asPort(budgets),
    carried,
  });
  await expect(guesses.take(key, { entry: 'renamed', epoch: 1, max: 3 }, 'digest')).rejects.toThrow(
    'are locked',
  );
});

it('a broker that starts with an outdated state database recounts guesses from its audit log', async () => {
  await guess('wrong');
  const [aged, store, stateDirectory] = [
    new AgedLog(),
    new StateStore(':memory:'),
    mkdtempSync(`${tmpdir()}/lastmile-guesses-`),
  ];
  onTestFinished(() => aged.close().then(() => rmSync(stateDirectory, { recursive: true })));
  const [entry] = fixture.log.uses;
  const audit = await aged.begin(entry);
  await (
    await openEnforcement({
      audit,
      store,
      stateDirectory,
      differences: new StateDifferences(),
      log: () => undefined,
    })
  ).close();
  const used = (of) => new BudgetRows(of).used(entry.inputs.guesses[0], entry.input.sha256);
  expect([used(store), used(fixture.store)]).toEqual([1, 1]);
});

it.each([
  [{}, { limits: undefined }, 'needs a rate limit'],
  [{}, { limits: [{ max: 5, per: 'life', by: 'workload' }] }, 'needs a rate limit'],
  [{ maxDecryptions: undefined, decryptionEpoch: 2 }, {}, 'has no effect alone'],
])(
  'rejects a policy that misconfigures a passcode guess limit (key: %j, rule: %j) with the error: %s',
  (settings, rule, message) => {
    expect(() => policyOf(text(settings, rule))).toThrow(message);
  },
);

it.each([
  ['raising the limit', true, { maxDecryptions: 4 }],
  ['removing the limit', true, { maxDecryptions: undefined }],
  ['moving the limit to other keys', true, { keys: ['app/other'] }],
  ['a new epoch', true, { decryptionEpoch: 2 }],
  ['lowering the limit', false, { maxDecryptions: 2 }],
])('`policy diff` reports %s as wider access: %s', (_what, isWider, settings) => {
  const { diff } = diffPolicies(Buffer.from(text()), Buffer.from(text(settings)));
  expect(/gains wider.* decrypt/.test(diffLines(diff).join('\n'))).toBe(isWider);
});

it('`policy diff` says that a renamed guess limit keeps its counts, and finds no gain', () => {
  const { diff } = diffPolicies(Buffer.from(text()), Buffer.from(text({ id: 'renamed' })));
  expect(diff).toMatchObject({
    otherGains: [],
    counts: { kept: [expect.stringContaining('keeps the counts')] },
  });
});

it('sends no guess to a token if it cannot be counted', async () => {
  const { reserve } = SqliteWriter.prototype;
  using _failing = vi.spyOn(SqliteWriter.prototype, 'reserve').mockImplementation(function (claims, writes) {
    const isGuess = claims.some(({ counter }) => counter?.startsWith('/decryptions/'));
    return isGuess ? Promise.reject(new Error('the disk is full')) : reserve.call(this, claims, writes);
  });
  expect((await failureOf(send('decrypt', { ciphertext: record }))).message).toContain(
    'attempts cannot be counted',
  );
  expect(tokenCalls()).toBe(0);
});
