import { beforeEach, expect, it } from 'vitest';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { FakeStorage } from '../../../test/fakes/audit/fake-storage.ts';
import type { Entry } from '../entry/entry-format.ts';
import { EvidenceStore } from './evidence-store.ts';

let storage: FakeStorage;
let log: FakeLog;
let kept: EvidenceStore;

beforeEach(() => {
  [storage, log] = [new FakeStorage(), new FakeLog()];
  kept = new EvidenceStore(storage, log);
});

const keep = (text: string) => kept.keep('spiffe://example.org/job', 'oidc', Buffer.from(text));
const readAll = (from: FakeStorage) =>
  Promise.all(log.entries.map((entry) => new EvidenceStore(from, log).read(entry as Entry).then(String)));

it('stores each attestation evidence document once, syncs concurrent writes to disk together, and keeps them after power loss', async () => {
  await Promise.all(['a', 'b', 'a', 'c'].map(keep));
  await keep('b');
  expect(storage.steps.filter(({ kind }) => kind === 'sync')).toHaveLength(1);
  expect(await readAll(storage.afterCrash('promised'))).toEqual(['a', 'b', 'c']);
});

it.each(['append', 'sync'])(
  'stores attestation evidence in a new file after the file operation %s fails, without losing earlier evidence',
  async (step) => {
    await keep('a');
    storage.fault = ({ kind }) => (kind === step ? 'half' : undefined);
    for (let i = 0; i < 3; i++)
      await expect(keep('b')).rejects.toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
    storage.fault = () => undefined;
    await keep('b');
    expect([storage.misuse, storage.files().size]).toEqual([[], 2]);
    expect(await readAll(storage.afterCrash('promised'))).toEqual(['a', 'b']);
  },
);

it('distinguishes modified evidence from missing evidence', async () => {
  await keep('a');
  const [path = ''] = storage.files().keys();
  storage.tamper(path, (bytes) => Buffer.from(String(bytes).replace(' YQ', ' Yg')));
  await expect(readAll(storage)).rejects.toThrow(`was changed in ${path}`);
  storage.tamper(path, () => undefined);
  await expect(readAll(storage)).rejects.toThrow(`is missing from ${path}`);
});
