// Compression of new, earlier and archived bundles: a fault at every step, and damaged files.

import { zstdCompressSync } from 'node:zlib';
import { expect, it } from 'vitest';
import { fsck } from '../../../broker/audit/fsck/fsck.ts';
import { Archive } from '../../../broker/audit/retention/archive.ts';
import { readIfPresent } from '../../../broker/audit/write/storage.ts';
import { AgedLog, signatureDraft } from '../../fakes/audit/aged-log.ts';
import type { Fault, Step, Survival } from '../../fakes/audit/fake-storage.ts';

const CASES: readonly [Fault, Survival][] = [
  ['crash-before', 'promised'],
  ['crash-after', 'all'],
  ['no-space', 'promised'],
  ['crash-after', 'torn'],
  ['half', 'torn'],
];
const ARCHIVED = '0000000000000000/tile/entries/000.zst';
const SECOND = 'tile/entries/001';

// Bundle 0 is due for the archive, bundle 1 is plain, and bundle 2 is durable but unpublished.
const aged = new AgedLog();
const first = await aged.begin();
const fill = () =>
  Promise.all(Array.from({ length: 256 }, (_, i) => first.append(signatureDraft('new', `${i}`))));
await fill();
await first.publish();
await fill();
const original = { storage: aged.storage.afterCrash('all'), archive: aged.archive, size: first.size };

async function compress(faultAt = -1, fault?: Fault, claimFormat = () => Promise.resolve()) {
  const log = await aged.reopen();
  log.retention.setCompression({ claimFormat });
  const steps: Step[] = [];
  for (const storage of [aged.storage, aged.archive])
    storage.fault = (step) => (steps.push(step) - 1 === faultAt ? fault : undefined);
  const work = Promise.allSettled([log.publish()]).then(() => log.retention.run());
  await Promise.race([work, aged.storage.crashed, aged.archive.crashed]);
  return steps;
}

function restart(from: Pick<AgedLog, 'storage' | 'archive'>, survival: Survival = 'promised') {
  expect([...from.storage.misuse, ...from.archive.misuse]).toEqual([]);
  aged.storage = from.storage.afterCrash(survival);
  aged.archive = from.archive.afterCrash('promised');
}

const check = () => fsck(aged.storage, new Archive(aged.archive));
const bundles = () =>
  [...aged.storage.files().keys(), ...aged.archive.files().keys()]
    .filter((path) => /entries\/\d+(\.zst)?$/.test(path))
    .sort();

restart(original);
const steps = (await compress()).map(({ kind, path }, step) => ({
  step,
  path,
  name: `${step} ${kind} ${path}`,
}));
const compressed = { storage: aged.storage, archive: aged.archive };

// retention-steps.test.ts covers the rest of a pruning. A file takes five steps, and two files interleave.
const ownSteps = steps.filter(
  ({ step, path }) =>
    path.endsWith('entries') ||
    /entries\/\d+$/.test(path) ||
    steps.slice(step, step + 10).some((later) => later.path.endsWith('.zst')),
);

it.each(ownSteps)(
  'audit log compression loses no entry and finishes after a restart, given a fault at storage step $name',
  async ({ step, path }) => {
    const isFull = process.env['FAULT_MATRIX'] === 'full' || /entries\/\d+(\.zst)?$/.test(path);
    for (const [fault, survival] of CASES.filter((_, i) => isFull || i === step % CASES.length)) {
      restart(original);
      await compress(step, fault);
      restart(aged, survival);
      await compress();
      restart(aged);
      const found = await check();
      expect(found).toMatchObject({ verdict: 'sound', archived: 256 });
      expect(found.archived + found.entries).toBeGreaterThan(original.size);
      expect(bundles()).toEqual([ARCHIVED, `${SECOND}.zst`, 'tile/entries/002.zst']);
    }
  },
);

it('removes the directories of partial tiles once the tile is full', async () => {
  restart(compressed, 'all');
  for (const level of ['0', 'entries']) {
    expect(await aged.storage.list(`tile/${level}`)).not.toContain('002.p');
    expect(await aged.storage.list(`tile/${level}`)).toContain('003.p');
  }
});

it('compresses no audit files if the switch to the compressed storage format cannot be recorded', async () => {
  restart(original);
  await compress(-1, undefined, () => Promise.reject(new Error('ENOSPC')));
  expect(bundles()).toEqual(['tile/entries/000', SECOND]);
});

it('serves, extends and prunes a compressed log after compression is turned off', async () => {
  restart(compressed);
  const log = await aged.reopen();
  expect(
    original.storage
      .files()
      .get(SECOND)!
      .equals((await log.reader.readPublished(SECOND))!),
  ).toBe(true);
  await aged.age(log);
  expect(bundles()).toContain('tile/entries/003');
  expect(await check()).toMatchObject({ verdict: 'sound', findings: [] });
  await log.retention.run();
  expect(await check()).toMatchObject({ verdict: 'sound', archived: 1024 });
  expect(bundles().filter((path) => path.startsWith('tile'))).toEqual([]);
});

it.each<[string, (bytes: Buffer) => Buffer]>([
  ['is empty', () => Buffer.alloc(0)],
  ['is truncated', (bytes) => bytes.subarray(0, -100)],
  ['has a flipped bit', (bytes) => bytes.fill(bytes[900]! ^ 1, 900, 901)],
  ['has trailing bytes', (bytes) => Buffer.concat([bytes, Buffer.from('more')])],
])(
  'the audit log check reports a compressed file that %s as unreadable, not as tampering',
  async (_, damage) => {
    restart(compressed);
    aged.storage.tamper(`${SECOND}.zst`, damage);
    aged.archive.tamper(ARCHIVED, damage);
    const { verdict, findings } = await check();
    expect(verdict).toBe('incomplete');
    for (const path of [ARCHIVED, `${SECOND}.zst`])
      expect(JSON.stringify(findings)).toContain(`${path} is unreadable`);
  },
);

it('rejects a compressed file that expands beyond the maximum size of an entry bundle', async () => {
  restart(compressed);
  aged.storage.tamper(`${SECOND}.zst`, () => zstdCompressSync(Buffer.alloc(32 << 20)));
  await expect(readIfPresent(aged.storage, SECOND)).rejects.toThrow(/is unreadable .*16777472/);
});

it('reports an altered audit entry inside a valid zstd file as tampering', async () => {
  restart(compressed);
  const changed = Buffer.from(original.storage.files().get(SECOND)!);
  changed.write('/wen', changed.indexOf('/new'));
  aged.storage.tamper(`${SECOND}.zst`, () => zstdCompressSync(changed));
  expect((await check()).verdict).toBe('changed');
});

it('does not compress a corrupt entry bundle, but still compresses the next one', async () => {
  restart(original);
  const log = await aged.reopen();
  await log.publish();
  aged.storage.tamper(SECOND, (bytes) => bytes.fill(bytes[100]! ^ 1, 100, 101));
  log.retention.setCompression({ claimFormat: () => Promise.resolve() });
  await log.retention.run();
  expect(bundles()).toEqual(expect.arrayContaining([SECOND, 'tile/entries/002.zst']));
});
