// @module-tag heavy

import { mkdirSync, mkdtempDisposableSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf, ORIGIN } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { INDEX_FORMAT } from '../../audit/query/index/block-store.ts';
import { recover } from '../../audit/recovery.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { NextIndex } from './next-index.ts';

/** Enough entries to trigger a snapshot of the per-subject chain heads. */
const USES = 16_400;

it('builds the new audit index before an upgrade pauses requests, so that opening the log reads only its tail', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-next-index-'));
  const offer = {
    stateDirectory: directory.path,
    logDirectory: join(directory.path, 'log'),
    indexFormat: INDEX_FORMAT - 1,
  };
  mkdirSync(offer.logDirectory);
  const storage = new FileStorage(offer.logDirectory);
  const fixture = new AuditLogFixture();
  const old = await fixture.open({ storage });
  for (let n = 0; n < USES; n += 2050)
    await Promise.all(Array.from({ length: 2050 }, () => old.append(draftOf('api'))));
  await old.close();
  writeFileSync(join(directory.path, 'audit-index.db-wal'), 'of an old broker that was killed');
  const verifierKeys = [fixture.signer.verifierKey];
  const recovered = await recover({ storage, origin: ORIGIN, verifierKeys, signedTree: undefined });
  {
    await using stopped = new NextIndex(offer, () => expect.fail('told to stop'));
    await expect(stopped.extend(recovered)).rejects.toThrow('told to stop');
  }
  expect(readdirSync(directory.path)).toEqual(['audit-index.db-wal', 'log']);

  const next = new NextIndex(offer, () => undefined);
  await next.extend(recovered);
  await next.install();
  expect(readdirSync(directory.path)).toEqual(['audit-index.db', 'log']);
  const read = vi.spyOn(storage, 'read');
  const log = await fixture.open({ storage, indexPath: join(directory.path, 'audit-index.db') });
  expect((await log.reader.queries().count({ kind: 'key-use' }, [])).total).toBe(USES);
  await log.close();
  expect(read.mock.calls.flat().filter((path) => /entries\/\d+$/.test(path))).toEqual([]);
});
