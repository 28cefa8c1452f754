/** How many calls of which object an entry tells of. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';

export type OnCalls = (serial: string, ckaId: string, calls: number) => void;
type Catalog = Pick<KeyCatalog, 'find'>;

/** Of a `key-use` entry: exact for attempts that went well, and the most that others can have asked for. */
export function callsOfUse(entry: EntryDraft, catalog: Catalog, onCalls: OnCalls): void {
  const { kind, key, version, operation, attempts } = entry;
  if (kind !== 'key-use' || key === undefined || version === undefined || attempts === undefined) return;
  const seals = ENCRYPTING.has(operation ?? '');
  // Re-encryption opens with the ciphertext's version until that has gone well, and then seals with the entry's.
  let isOpening = operation === 're-encrypt';
  for (const { token, outcome } of attempts) {
    const used = catalog.find(key, isOpening ? Number(entry.inputs?.['pinned'] ?? version) : version);
    // Before its release a MAC is made again, and what was sealed is opened again; with RSA the sealing needs no token.
    const isTwice = operation === 'mac' || (seals && !isOpening && used?.spec.type === 'aes');
    tell(used, token, isTwice ? 2 : 1, onCalls);
    if (outcome === 'ok') isOpening = false;
  }
}

/** Of a `key-proof` entry. */
export function callsOfProof(entry: EntryDraft, catalog: Catalog, onCalls: OnCalls): void {
  const { kind, key, version, detail } = entry;
  if (kind === 'key-proof' && key !== undefined && version !== undefined)
    tell(catalog.find(key, version), String(detail?.['token']), 1, onCalls);
}

function tell(version: KeyVersion | undefined, serial: string, calls: number, onCalls: OnCalls): void {
  if (version === undefined) return;
  for (const { tokenSerial, ckaId } of version.objects)
    if (tokenSerial === serial) onCalls(serial, ckaId, calls);
}
