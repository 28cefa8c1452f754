/** Opens the log of an instance whose broker does not run, to give it a past. The next broker signs what was added. */

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { AuditLogOptions } from '../../broker/audit/options.ts';
import { openAuditLog, type Sequencer } from '../../broker/audit/sequencer.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { loadConfig } from '../../broker/config/config.ts';
import { KeyCatalog } from '../../broker/keys/key-catalog.ts';
import { verifierKeysIn } from '../../broker/start/signed-log.ts';
import { StateStore } from '../../broker/state/database.ts';
import { KeyRows } from '../../broker/state/key-rows.ts';
import { asPort } from '../../broker/state/port.ts';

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
    limits: { giveUpMs: 120_000 },
    ...more,
  });
}
