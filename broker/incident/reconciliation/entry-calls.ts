/** Derives from an audit entry the number of PKCS#11 calls on each key object. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { CATALOG_RECORD, triedVersion } from '../../audit/entry/entry-details.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';

export type OnCalls = (serial: string, ckaId: string, calls: number) => void;
type Catalog = Pick<KeyCatalog, 'find'>;

/** Reports the calls of a `key-use` entry. The count is exact for successful attempts and an upper bound for others. */
export function callsOfUse(entry: EntryDraft, catalog: Catalog, onCalls: OnCalls): void {
  const { kind, key, version, operation, attempts } = entry;
  if (kind !== 'key-use' || key === undefined || version === undefined || attempts === undefined) return;
  const seals = ENCRYPTING.has(operation ?? '');
  // Re-encryption decrypts with the ciphertext's version until it succeeds, then encrypts with the entry's.
  let isOpening = operation === 're-encrypt';
  for (const [index, { token, outcome, calls }] of attempts.entries()) {
    const opened = isOpening ? entry.inputs?.['pinned'] : undefined;
    const used = catalog.find(key, Number(opened ?? triedVersion(entry, index) ?? version));
    // Without `calls`, the token has also recomputed its MAC or decrypted its ciphertext. RSA encrypts off the token, so
    // it totals one call.
    const isTwice = operation === 'mac' || (seals && !isOpening && used?.spec.type === 'aes');
    reportCalls(used, token, calls ?? (isTwice ? 2 : 1), onCalls);
    if (outcome === 'ok') isOpening = false;
  }
}

/** Reports the calls of a `key-proof` (self-test) entry: one, or two if it encrypted and decrypted. */
export function callsOfSelfTest(entry: EntryDraft, catalog: Catalog, onCalls: OnCalls): void {
  const { kind, key, version, operation, detail } = entry;
  if (operation === CATALOG_RECORD) return;
  if (kind === 'key-proof' && key !== undefined && version !== undefined)
    reportCalls(
      catalog.find(key, version),
      String(detail?.['token']),
      detail?.['tested'] === 'encrypt' ? 2 : 1,
      onCalls,
    );
}

function reportCalls(version: KeyVersion | undefined, serial: string, calls: number, onCalls: OnCalls): void {
  if (version === undefined) return;
  for (const { tokenSerial, ckaId } of version.objects)
    if (tokenSerial === serial) onCalls(serial, ckaId, calls);
}
