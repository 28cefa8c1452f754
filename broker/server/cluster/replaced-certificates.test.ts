import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, vi } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { ClientCertificates } from '../status/client-certificates.ts';
import { ReplacedCertificates } from './replaced-certificates.ts';

const DAY = 86_400_000;
const days = (from: number, to: number, keySha256 = 'a') => ({
  notBefore: from * DAY,
  notAfter: to * DAY,
  keySha256,
});
let time: number;
let first: MemoryMember;
let here: ClientCertificates;
let there: ClientCertificates;

beforeEach(async () => {
  time = 110 * DAY;
  const opened = new AsyncDisposableStack();
  const now = () => time;
  const open = async ({ cluster }: MemoryMember) => {
    const directory = opened.use(mkdtempDisposableSync(join(tmpdir(), 'lastmile-clients-'))).path;
    const options = { directory, now, log: vi.fn(), hasAccess: () => true, isKeyRetired: () => false };
    const clients = opened.use(await ClientCertificates.open(options));
    opened.use(new ReplacedCertificates(cluster, clients, now));
    return clients;
  };
  const [a, b] = (await opened.use(new MemoryCluster()).startAll()) as [MemoryMember, MemoryMember];
  first = a;
  here = await open(a);
  there = await open(b);
  return () => opened.disposeAsync();
});

const dueHere = () => here.due().map(({ id }) => id);

function nextTurnClears(id: string) {
  time += 5_000;
  return once(first, () => !dueHere().includes(id));
}

it('ends the alarm about a certificate only if its own key has a newer one at another member', async () => {
  for (const id of ['renewed', 'other-host', 'older', 'unknown']) here.connected(id, days(10, 100));
  there.connected('renewed', days(90, 190));
  there.connected('other-host', days(90, 190, 'b'));
  there.connected('older', days(0, 900));
  await nextTurnClears('renewed');
  expect(dueHere()).toEqual(['other-host', 'older', 'unknown']);
});

it('reports the old certificate again if a host still connects with it', async () => {
  here.connected('orders', days(20, 120));
  there.connected('orders', days(100, 200));
  await nextTurnClears('orders');
  here.connected('orders', days(20, 120));
  here.connectedElsewhere('orders', days(105, 205));
  expect(here.due()).toMatchObject([days(20, 120)]);
});

it('reaches a renewed client behind more unrenewed ones than a heartbeat names', async () => {
  for (let count = 0; count < 25; count++) here.connected(`idle-${count}`, days(0, 100));
  here.connected('renewed', days(0, 100));
  there.connected('renewed', days(90, 190));
  await nextTurnClears('renewed');
  expect(dueHere()).toHaveLength(25);
});
