import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { FIELDS } from '../query/dimensions.ts';
import { BLOCK_ROWS } from '../query/index/block.ts';

it('rebuilds an index of format 3, which has other tables', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-index-'));
  const indexPath = join(directory.path, 'index');
  const fixture = new AuditLogFixture();
  const log = await fixture.open({ indexPath });
  await Promise.all(Array.from({ length: BLOCK_ROWS }, () => log.append(draftOf('a'))));
  await log.close();
  {
    using earlier = new DatabaseSync(indexPath);
    earlier.exec(`DROP TABLE state; DROP TABLE terms;
      CREATE TABLE terms (term TEXT NOT NULL, bundle INTEGER NOT NULL); PRAGMA user_version = 3`);
  }
  const { reader } = await fixture.open({ indexPath, onWarning: (message) => expect.fail(message) });
  expect(await reader.queries().count({ kind: 'key-use' }, [])).toMatchObject({ total: BLOCK_ROWS });
  await fixture.close();
});

it('rebuilds an index of format 7, which lacks the keys of credentials', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-index-'));
  const indexPath = join(directory.path, 'index');
  const fixture = new AuditLogFixture();
  {
    using _unindexed = vi.spyOn(FIELDS.credentialKey, 'of').mockReturnValue(undefined);
    const log = await fixture.open({ indexPath });
    await Promise.all(
      Array.from({ length: BLOCK_ROWS }, () => log.append(draftOf('a', { credentialKey: 'k' }))),
    );
    await log.close();
    using earlier = new DatabaseSync(indexPath);
    earlier.exec('PRAGMA user_version = 7');
  }
  const { reader } = await fixture.open({ indexPath });
  expect(await reader.queries().count({ credentialKey: 'k' }, [])).toMatchObject({ total: BLOCK_ROWS });
  await fixture.close();
});
