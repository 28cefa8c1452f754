// @module-tag heavy

/** A peer checks the ciphertext of a use that gets no second attempt, and that check spends nothing. */

import { afterEach, expect, test } from 'vitest';
import { type Person, SETTLE } from '../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';

const KEY = 'treasury/box';
const REQUEST = { key: KEY, plaintext: Buffer.from('a secret'), associatedData: Buffer.alloc(32, 1) };

let broker: RepeatFixture;
afterEach(async () => {
  await broker.close();
  broker.remove();
});

async function start(terms: string, keyTerms = ''): Promise<void> {
  broker = await RepeatFixture.start(
    (people: readonly Person[]) => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {treasury: [${people.map(({ id }) => id).join(', ')}]}
keys: [{id: box, keys: ["${KEY}"], owner: treasury ${keyTerms}}]
rules:
  - {id: seals, workloads: ["${SETTLE}"], keys: ["${KEY}"], operations: [encrypt], limits: [{max: 1, per: life, by: key}] ${terms}}
  - {id: opens, workloads: ["${SETTLE}"], keys: ["${KEY}"], operations: [decrypt], limits: [{max: 9, per: 1m, by: workload}]}
`,
  );
  await broker.createKeys({ [KEY]: 'A256GCM' });
}

async function encryptWithPeer(): Promise<unknown> {
  const { ciphertext } = await broker.call('Encrypt', REQUEST);
  const [encryption, check] = broker.log.uses.at(-1).attempts;
  expect([encryption, check]).toMatchObject([{ calls: 1 }, { calls: 1, confirms: true, outcome: 'ok' }]);
  expect(check.token).not.toBe(encryption.token);
  return ciphertext;
}

test('an approved encryption takes one use of its approval', async () => {
  await start(', quorum: {approvals: 2, of: treasury, within: 15m, covers: rule, uses: 1}');
  const approval = (await failureOf(broker.call('Encrypt', REQUEST))).metadata['approval'];
  await broker.approve(approval);
  await encryptWithPeer();
  expect(broker.usesOf(approval)).toBe(1);
});

test('a guess-limited record keeps its only attempt', async () => {
  await start('', ', maxDecryptions: 1');
  const ciphertext = await encryptWithPeer();
  const { plaintext } = await broker.call('Decrypt', {
    key: KEY,
    ciphertext,
    associatedData: REQUEST.associatedData,
  });
  expect(plaintext).toEqual(REQUEST.plaintext);
});
