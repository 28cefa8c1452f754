// @module-tag slow

/**
 * One of three production members loses one key, then all keys, and gets them back. Its callers are the four libraries,
 * which have the members' addresses, and a stock gRPC client behind HAProxy. Each test starts with callers at that member.
 * LASTMILE_TEST_CLIENTS=go,python selects languages. Only the last test depends on earlier ones.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import { pinOf } from '../fakes/commands/pinned-key.ts';
import type { HidingCryptoki } from '../fakes/modules/hiding-cryptoki.ts';
import { hex } from './clients/driver.ts';
import { keepSigning } from './clients/load.ts';
import { eventually } from './harness/site.ts';
import { type Caller, Estate, GUESSES, KINDS, ORIGINS, signing } from './lost-keys/estate.ts';

const SICK = 2;
const SICK_ORIGIN = ORIGINS[SICK];
const ELSEWHERE = { reason: 'TOKEN_UNREACHABLE', performed: 'no', cause: 'key-served-elsewhere' };
/** A member sends no GOAWAY on a connection that is younger than a second. */
const GOAWAY_MS = 1500;

const opened = new AsyncDisposableStack();
let estate: Estate;
let sick: HidingCryptoki;
/** One of each of `KINDS`. */
let callers: Caller[];

const each = <T>(value: T): T[] => KINDS.map(() => value);

/** Returns `served`, or the error's reason, for each caller. */
function outcomes(op: string, fields: (kind: string) => object): Promise<string[]> {
  return Promise.all(
    callers.map(async (caller, i) => (await caller.attempt(op, fields(KINDS[i]))).error?.reason ?? 'served'),
  );
}

/** Returns one member's own answer to a request for a signature. */
async function answerOf(member: number, key: string) {
  await using client = await estate.probe(member);
  return await client.sign({ key, algorithm: 'ES256', message: 'a probe' }).then(
    () => 'served',
    ({ reason, performed, metadata }) => ({ reason, performed, cause: metadata.cause }),
  );
}

const untilAnswer = (member: number, key: string, answer: unknown) =>
  eventually(async () => expect(await answerOf(member, key)).toEqual(answer));

async function expectAllMoved(): Promise<void> {
  expect(await estate.locate(callers)).toEqual(each(expect.not.stringContaining(SICK_ORIGIN)));
}

/** Runs `during` while every caller signs receipts, and expects no call to fail. */
async function underLoad(during: (more: () => Promise<unknown>) => Promise<void>): Promise<void> {
  const loads = callers.map((caller) => keepSigning(caller, signing('receipts')));
  const more = () => Promise.all(loads.map((load) => load.more()));
  try {
    await more();
    await during(more);
    await more();
  } finally {
    expect(await Promise.all(loads.map((load) => load.stop()))).toEqual(each([]));
  }
}

beforeAll(async () => {
  estate = await Estate.start(opened);
  sick = estate.modules[SICK];
});
afterAll(() => opened.disposeAsync());

beforeEach(async () => {
  for (const member of ORIGINS.keys()) {
    for (const key of ['whereabouts', 'receipts']) await untilAnswer(member, key, 'served');
  }
  await estate.balancer.allUp();
  callers = await estate.callersAt(SICK_ORIGIN);
});
afterEach(async () => {
  for (const module of estate.modules) module.showAll();
  for (const caller of callers) await caller.attempt('close');
});

it('fails no call while a member lacks one key, and that member stays ready and serves its other keys', async () => {
  await underLoad(async (more) => {
    expect(await estate.locate(callers)).toEqual(each(SICK_ORIGIN));
    sick.hide('receipts');
    await more();
    await expectAllMoved();
    expect(await answerOf(SICK, 'receipts')).toEqual(ELSEWHERE);
    expect(await answerOf(SICK, 'whereabouts')).toBe('served');
    expect(await estate.balancer.checks()).toEqual(['L7OK', 'L7OK', 'L7OK']);
    sick.showAll();
    await untilAnswer(SICK, 'receipts', 'served');
  });
});

it('spends a budget once, although the caller moves', async () => {
  sick.hide('budget');
  expect(await outcomes('sign', () => signing('budget'))).toEqual(each('served'));
  await expectAllMoved();
  expect(await outcomes('sign', () => signing('budget'))).toEqual(each('RATE_LIMITED'));
});

it('spends an approval once, although the caller moves', async () => {
  const release = (kind: string) => signing('approved', `release by ${kind}`);
  for (const [i, caller] of callers.entries()) {
    const { error } = await caller.attempt('sign', release(KINDS[i]));
    await estate.home
      .as('alice')
      .run(`approvals approve ${error.metadata.approval} --ssh-key alice.key --yes`);
  }
  expect(await estate.locate(callers)).toEqual(each(SICK_ORIGIN));
  sick.hide('approved');
  expect(await outcomes('sign', release)).toEqual(each('served'));
  await expectAllMoved();
  expect(await outcomes('sign', release)).toEqual(each('APPROVAL_REQUIRED'));
});

it('counts a passcode attempt once, although the caller moves', async () => {
  await using client = await estate.probe(SICK);
  const records: Record<string, string> = {};
  const escrow = { key: 'recovery', plaintext: 'wallet seed', associatedData: Buffer.from('271828') };
  for (const kind of KINDS) records[kind] = hex((await client.encrypt(escrow)).ciphertext);
  const { ciphertext } = await client.encrypt(escrow);
  const guess = (passcode: string) => (kind: string) => ({
    key: 'recovery',
    ciphertext: records[kind],
    associatedData: hex(passcode),
  });
  sick.hide('recovery');
  // A guess that reaches the module counts whatever its answer, so the one that reveals the loss is not sent elsewhere.
  const { key, associatedData } = escrow;
  await expect(client.decrypt({ key, ciphertext, associatedData })).rejects.toMatchObject({
    reason: 'KEY_UNUSABLE',
    performed: 'unknown',
  });
  expect(await outcomes('decrypt', guess('000000'))).toEqual(each('CIPHERTEXT_REJECTED'));
  await expectAllMoved();
  for (let left = GUESSES - 1; left > 0; left--) {
    expect(await outcomes('decrypt', guess('271828'))).toEqual(each('served'));
  }
  expect(await outcomes('decrypt', guess('271828'))).toEqual(each('RATE_LIMITED'));
});

it("moves no caller for a freeze, a key's state or a denial, even if the member also lacks that key", async () => {
  const refusals = { frozen: 'KEY_UNUSABLE', suspended: 'KEY_UNUSABLE', private: 'POLICY_DENIED' };
  sick.hide(...Object.keys(refusals));
  for (const key of Object.keys(refusals)) await untilAnswer(SICK, key, ELSEWHERE);
  const operator = estate.sites[SICK].as('operator');
  await operator.run('freeze key frozen --reason drill');
  await operator.run('keys suspend suspended@1 --reason drill');

  const connections = await estate.balancer.connections();
  for (const [key, reason] of Object.entries(refusals)) {
    expect(await outcomes('sign', () => signing(key)), key).toEqual(each(reason));
  }
  await sleep(GOAWAY_MS);
  expect(await estate.locate(callers)).toEqual(each(SICK_ORIGIN));
  expect(await estate.balancer.connections()).toEqual(connections);
});

it('fails no call while a member lacks all keys, and HAProxy leaves it out until they return', async () => {
  await underLoad(async (more) => {
    sick.hideAll();
    await more();
    await expectAllMoved();
    await eventually(async () => expect(await estate.balancer.checks()).toEqual(['L7OK', 'L7OK', 'L7STS']));
    await untilAnswer(SICK, 'receipts', ELSEWHERE);
    await more();
    sick.showAll();
    await estate.balancer.allUp();
    await untilAnswer(SICK, 'receipts', 'served');
  });
});

it('answers KEY_UNUSABLE, and moves no caller, once every member lacks the key', async () => {
  for (const module of estate.modules) module.hide('receipts');
  await eventually(async () => {
    const answers = await Promise.all([...ORIGINS.keys()].map((member) => answerOf(member, 'receipts')));
    expect(answers).toMatchObject(ORIGINS.map(() => ({ reason: 'KEY_UNUSABLE', performed: 'no' })));
  });
  expect(await outcomes('sign', () => signing('receipts'))).toEqual(each('KEY_UNUSABLE'));
  await sleep(GOAWAY_MS);
  expect(await estate.locate(callers)).toEqual(each(SICK_ORIGIN));
});

it("verifies every member's audit log, which has one result for each budget and approval", async () => {
  for (const site of estate.sites) {
    const operator = site.as('operator');
    await eventually(async () => {
      const pin = pinOf(await operator.run('audit verifier-key'));
      expect(await operator.run(`audit verify ${pin}`)).toMatch(/result: +valid/);
    });
  }
  for (const key of ['budget', 'approved']) {
    const uses = await estate.uses(`--key ${key}`);
    const turnedAway = uses.filter(({ entry }) => entry.reason === 'TOKEN_UNREACHABLE');
    expect(new Set(turnedAway.map(({ origin }) => origin)), key).toEqual(new Set([SICK_ORIGIN]));
    expect(uses.filter(({ entry }) => entry.output !== undefined)).toHaveLength(KINDS.length);
  }
});
