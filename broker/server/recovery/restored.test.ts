import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { openAuditLog } from '../../audit/sequencer.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { LogRows } from '../../state/tables/log-rows.ts';
import { requireWritableLog } from './restored.ts';

it('names an edited audit.origin, unless the state shows that the log was replaced instead', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-origin-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const log = await openAuditLog({
    storage: new FileStorage(directory),
    origin: 'old',
    indexPath: ':memory:',
  });
  await log.close();
  const store = new StateStore(':memory:');
  onTestFinished(() => store.close());
  const check = (origin: string) => () =>
    requireWritableLog({ state: directory, audit: { origin, directory } as never }, store);

  expect(check('old')).not.toThrow();
  expect(check('new')).toThrow('set audit.origin back to old');
  new LogRows(store).putSignedTree('new', 1, '');
  expect(check('new')).not.toThrow();
});
