import { expect, it } from 'vitest';
import { AccessLogs } from '../../../test/fakes/audit/access-logs.ts';
import {
  ciphertextOf,
  decryption,
  envelopeOf,
  rewrap,
  sealing,
} from '../../../test/fakes/audit/ciphertext-entries.ts';
import { History } from '../../audit/history/history.ts';
import { findItems } from './find-items.ts';
import { storedValueOf } from './reads/stored-value.ts';

it("follows a value through the logs of a cluster's members, whose leaf indexes coincide", async () => {
  const site = new AccessLogs();
  const a = await site.open('a');
  const b = await site.open('b');
  const [first, second, third] = ['1', '2', '3'].map((name) => ciphertextOf(name));
  await a.append(sealing('shop', first));
  await b.append(rewrap('job', first, second));
  await a.append(rewrap('job', second, third));
  await b.append(decryption('thief', first));
  const stored = await storedValueOf(envelopeOf(third));
  const sought = [{ name: 'row', isSignature: false, input: [], output: [], artifact: [], stored }];
  const readsIn = async (...logs) => {
    const search = { sought, within: { operation: 'decrypt' }, hasBrokers: true };
    return (await findItems(new History(logs), search)).findings[0].reads;
  };
  expect(await readsIn(a, b)).toMatchObject({
    verdict: 'opened',
    rewraps: 2,
    sealed: { origin: 'a' },
    readers: [{ origin: 'b', count: 1 }],
  });
  expect(await readsIn(a)).toMatchObject({ verdict: 'inconclusive' });
});
