/** Opens the audit log of a stopped instance to add history. The next broker signs the added entries. */

import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import type { AuditLogOptions } from '../../../broker/audit/options.ts';
import { openAuditLog, type Sequencer } from '../../../broker/audit/sequencer.ts';
import { systemClock } from '../../../broker/audit/write/clock.ts';
import { FileStorage } from '../../../broker/audit/write/file-storage.ts';
import { KeyCatalog } from '../../../broker/keys/key-catalog.ts';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { verifierKeysIn } from '../../../broker/server/wiring/signed-log.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { LogRows } from '../../../broker/state/tables/log-rows.ts';
import { DAY_MS, signatureDraft } from '../audit/aged-log.ts';

export async function openLogOf(directory: string, more: Partial<AuditLogOptions> = {}): Promise<Sequencer> {
  const config = loadConfig(join(directory, 'lastmile.yaml'));
  const store = new StateStore(join(config.state, 'state.db'));
  const catalog = await KeyCatalog.open(asPort(new KeyRows(store))).finally(() => store.close());
  mkdirSync(config.audit.directory, { recursive: true, mode: 0o700 });
  return await openAuditLog({
    storage: new FileStorage(config.audit.directory),
    origin: config.audit.origin,
    verifierKeys: verifierKeysIn(catalog, config),
    indexPath: join(config.state, 'audit-index.db'),
    limits: { writeTimeoutMs: 120_000 },
    ...more,
  });
}

/** Rewrites the entries of `init` as a month old and appends 600 key uses. Writes entry 300 to `entry.json`. */
export async function backdate(directory: string): Promise<void> {
  const config = loadConfig(join(directory, 'lastmile.yaml'));
  const drafts: EntryDraft[] = [];
  const original = await openLogOf(directory);
  for await (const { entry } of original.reader.read(1)) if (entry.kind !== 'log') drafts.push(entry);
  await original.close();
  for (const path of [config.audit.directory, join(config.state, 'audit-index.db')])
    rmSync(path, { recursive: true });
  const store = new StateStore(join(config.state, 'state.db'));
  new LogRows(store).forgetSignedTree(config.audit.origin);
  new LogRows(store).rewindProgress(0);
  store.close();
  drafts.push(...Array.from({ length: 600 }, (_, i) => signatureDraft('old', String(i))));
  const log = await openLogOf(directory, { clock: { ...systemClock, now: () => Date.now() - 30 * DAY_MS } });
  await Promise.all(drafts.map((draft) => log.append(draft)));
  writeFileSync(join(directory, 'entry.json'), (await log.reader.getEntry(300))!);
  await log.close();
}
