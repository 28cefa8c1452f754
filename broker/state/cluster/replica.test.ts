import { expect, test } from 'vitest';
import { StateStore } from '../sqlite/database.ts';
import { CertificateRows } from '../tables/certificate-rows.ts';
import { FreezeRows } from '../tables/freeze-rows.ts';
import { SerialRows } from '../tables/serial-rows.ts';
import { TokenCursorRows } from '../tables/token-cursor-rows.ts';
import { TokenRows } from '../tables/token-rows.ts';
import { UnsentCertificateRows } from '../tables/unsent-certificate-rows.ts';
import { callOf, encodeCall } from './call.ts';
import { isClusteredState } from './is-clustered.ts';
import { Replica } from './replica.ts';

const FREEZE = {
  kind: 'key',
  subject: 'k',
  reason: 'cut off',
  by: 'alice',
  since: '2030-01-01T00:00:00Z',
} as const;
const ISSUED = {
  ...{ authorityKeyId: 'aa', key: 'ca', version: 1, serial: '01', issuerName: 'issuing', profile: 'web' },
  ...{ name: 'DNS:api.example', notBefore: 10, notAfter: 100, workload: 'api', credential: '', issuedAt: 10 },
};

test('a broker that leaves a cluster keeps its unreplicated freezes and certificates locally, and clears its replication queue', () => {
  const store = new StateStore(':memory:');
  const replica = new Replica(store);
  replica.found('test');
  replica.keepUnsent(encodeCall(callOf(FreezeRows, 'put', FREEZE)));
  new UnsentCertificateRows(store).keep([ISSUED]);
  replica.leave();
  expect(isClusteredState(store)).toBe(false);
  expect(new FreezeRows(store).all()).toMatchObject([FREEZE]);
  expect(new CertificateRows(store).changedAfter(0, 10)).toMatchObject([{ serial: '01' }]);
  expect([replica.unsent(), new UnsentCertificateRows(store).first(1)]).toEqual([[], []]);
});

test("forgets the cluster's token state when it leaves, and keeps the local drains", () => {
  const store = new StateStore(':memory:');
  const serials = new SerialRows(store);
  const cursors = new TokenCursorRows(store);
  serials.putDrain('01');
  serials.putHold('01');
  serials.putRefusal('01', 'peer', 'file:/pin');
  cursors.put('01', { unblocks: 0, changes: 0, isDrained: true, afterHold: 'same' });
  new TokenRows(store).putDrain('a');
  const replica = new Replica(store);
  replica.found('test');
  replica.leave();
  expect(serials.isDrained('01')).toBe(false);
  expect(serials.plan('01').isHeld).toBe(false);
  expect(serials.turn('01').refusedAt).toBe('');
  expect(cursors.find('01')).toBeUndefined();
  expect([...new TokenRows(store).drains()]).toEqual(['a']);
});
