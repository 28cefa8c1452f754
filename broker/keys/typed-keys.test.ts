import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { cutOff } from '../../test/fakes/cluster/keys-cluster.ts';
import { MemoryCluster, type MemoryMember, once } from '../../test/fakes/cluster/memory-cluster.ts';
import { StateStore } from '../state/sqlite/database.ts';
import { portOf } from '../state/sqlite/port.ts';
import { CertificateRows } from '../state/tables/certificate-rows.ts';
import { FinalLogRows } from '../state/tables/final-log-rows.ts';
import { TypedKeys } from './typed-keys.ts';

const totalsOf = (...keys: string[]) => ({ keysUsedFor: () => keys });
const failOnLog = (_level: string, message: string) => expect.unreachable(message);

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
let atA: TypedKeys;
let atB: TypedKeys;

beforeEach(async () => {
  all = new MemoryCluster(['a', 'b']);
  [a, b] = await all.startAll();
  await once(a, () => a.cluster.peers().every(({ isLive }) => isLive));
  atA = new TypedKeys(a);
  atB = new TypedKeys(b);
});
afterEach(() => all[Symbol.asyncDispose]());

it('applies a mark at once, and at every running member before it resolves', async () => {
  const marking = atA.mark('team/ca', () => true);
  expect(atA.has('team/ca')).toBe(true);
  expect(atA.mark('team/ca', () => true)).toBe(marking);
  await marking;
  expect(['team/ca', 'team', 'team/ca/2'].map((key) => atB.has(key))).toEqual([true, false, false]);
  expect([atA, atB].map((keys) => keys.mark('team/ca', () => true))).toEqual([undefined, undefined]);
});

it('keeps a mark over a restart without the database', async () => {
  await atA.mark('team/ca', () => true);
  await cutOff(b);
  expect(new TypedKeys(b).has('team/ca')).toBe(true);
});

it('accepts the outbox in an outage only if the caller does, and replicates the mark afterwards', async () => {
  await cutOff(a);
  for (let i = 0; i < 2; i++) {
    await expect(atA.mark('team/ca', () => true)).rejects.toMatchObject({
      reason: 'STATE_UNAVAILABLE',
      performed: 'no',
      metadata: { cause: 'database-unreachable' },
    });
  }
  await atA.mark('team/jwt', () => false);
  expect([atA.has('team/jwt'), a.cluster.unsentCount]).toEqual([true, 2]);
  a.line.isCut = false;
  await once(b, () => atB.has('team/jwt'));
});

it("takes marks from a member's audit log, even in an outage, and needs no write for their next signature", async () => {
  await cutOff(a);
  atA.recover(totalsOf('team/ca', 'team/jwt'), failOnLog);
  expect(atA.has('team/jwt')).toBe(true);
  expect(atA.mark('team/jwt', () => true)).toBeUndefined();
  a.line.isCut = false;
  await once(b, () => atB.has('team/ca') && atB.has('team/jwt'));
});

it('takes marks from issued certificates and from the final logs of former members', async () => {
  const store = new StateStore(':memory:');
  onTestFinished(() => store.close());
  const certificate = { issuerName: '', profile: '', name: '', notBefore: 0, notAfter: 1, version: 1 };
  const holder = { workload: '', credential: '', issuedAt: 0 };
  new CertificateRows(store).add(
    ['one', 'one', 'two'].map((key, i) => ({
      ...certificate,
      ...holder,
      key,
      authorityKeyId: key,
      serial: `0${i}`,
    })),
  );
  const standalone = new TypedKeys({ store, cluster: undefined });
  standalone.recover(totalsOf(), failOnLog);
  await vi.waitFor(() => expect(new TypedKeys({ store, cluster: undefined }).has('two')).toBe(true));
  expect(standalone.has('one')).toBe(true);

  await once(a, () => a.store.isSwitchedOver);
  const page = ['sign', 'sign-dsse', 'sign-csr', 'sign-crl'].map((operation) => ({
    key: operation,
    version: 1,
    totals: JSON.stringify({ uses: [{ operation }] }),
  }));
  await portOf(FinalLogRows, a.store).addTotals('gone', 'root', page);
  atA.recover(totalsOf(), failOnLog);
  expect([atA.has('sign'), atA.has('sign-dsse')]).toEqual([false, true]);
  expect([atA.has('sign-csr'), atA.has('sign-crl')]).toEqual([false, true]);
  await once(b, () => atB.has('sign-dsse'));
});
