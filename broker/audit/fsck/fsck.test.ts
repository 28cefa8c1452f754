import { beforeAll, beforeEach, expect, it } from 'vitest';
import { AgedLog, signatureDraft } from '../../../test/fakes/audit/aged-log.ts';
import type { FakeStorage } from '../../../test/fakes/audit/fake-storage.ts';
import { Archive } from '../retention/archive.ts';
import { EvidenceStore } from '../write/evidence-store.ts';
import { fsck, fsckAndRepair } from './fsck.ts';

const aged = new AgedLog();
let storage: FakeStorage;
let archived: FakeStorage;

// One pruned entry bundle, one full bundle, a checkpoint behind the tree head, and two entries only in a segment.
beforeAll(async () => {
  const log = await aged.begin();
  await log.retention.run();
  await new EvidenceStore(aged.storage, log).keep('spiffe://example.org/a', 'oidc', Buffer.alloc(90));
  await aged.age(log);
  log.setSigner(undefined);
  await log.append(signatureDraft('a', 'unsigned'));
  await log.publish();
  await log.heads.saveSnapshot();
  for (const text of ['one', 'two']) await log.append(signatureDraft('a', text));
});

beforeEach(() => {
  [storage, archived] = [aged.storage.afterCrash('all'), aged.archive.afterCrash('all')];
});

function flip(where: FakeStorage, prefix: string): void {
  const path = [...where.files().keys()].find((one) => one.startsWith(prefix))!;
  where.tamper(path, (bytes) => bytes.fill(bytes[20]! ^ 1, 20, 21));
}

it('reports entry and tile counts for an intact directory', async () => {
  expect(await fsck(storage, new Archive(archived))).toMatchObject({
    verdict: 'sound',
    findings: [],
    entries: 258,
    archived: 256,
    unpublished: 2,
    tiles: 4,
  });
});

it.each([
  'tile/0/001',
  'tile/1/000.p/2',
  'tile/0/002.p/1',
  'tile/entries/002.p/1',
  'segments/',
  'evidence/',
  'heads/514',
  '0000000000000000/tile/entries/000',
  '0000000000000000/seal',
])('detects and locates a flipped bit in %s', async (prefix) => {
  flip(prefix.startsWith('0') ? archived : storage, prefix);
  const { verdict, findings } = await fsck(storage, new Archive(archived));
  expect(verdict).toBe('changed');
  expect(findings.map(({ message }) => message).join()).toContain(prefix);
});

it('rebuilds missing hash tiles, requiring the archive for pruned entries', async () => {
  const before = storage.files();
  for (const path of ['tile/0/000', 'tile/0/001', 'tile/0/002.p/2']) storage.tamper(path, () => undefined);
  storage.tamper('tile/1/000.p/2', () => undefined);
  expect(await fsckAndRepair(storage)).toMatchObject({ verdict: 'incomplete', repaired: 0 });
  expect(await fsckAndRepair(storage, new Archive(archived))).toMatchObject({
    verdict: 'sound',
    repaired: 4,
  });
  expect([...before].filter(([path, bytes]) => !storage.files().get(path)?.equals(bytes))).toEqual([]);
});

it('refuses to rebuild a tile from a modified entry', async () => {
  flip(storage, 'tile/entries/001');
  expect(await fsckAndRepair(storage)).toMatchObject({
    verdict: 'changed',
    isRepairable: false,
    repaired: 0,
  });
});
