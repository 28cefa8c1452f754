import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { readIfPresent } from '../../write/storage.ts';
import { BLOCK_ROWS } from './block.ts';
import { openCopy } from './copy.ts';
import { Search } from './search.ts';

it('reuses an index file only for the audit log that it was built from', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-copy-'));
  for (const key of ['first', 'second']) {
    const fixture = new AuditLogFixture();
    const log = await fixture.open();
    await Promise.all(Array.from({ length: BLOCK_ROWS }, () => log.append(draftOf('a', { key }))));
    await fixture.close();
    const files = { read: (path: string) => readIfPresent(fixture.storage, path) };
    for (const isKnown of [false, true]) {
      using copy = await openCopy(files, log.size, join(directory.path, 'index'), (message) =>
        expect.fail(message),
      );
      expect(copy.index.isStored(copy.source, 0)).toBe(isKnown);
      expect(await new Search(copy.index, copy.source).count({ key }, [])).toMatchObject({
        total: BLOCK_ROWS,
      });
    }
  }
});
