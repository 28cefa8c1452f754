/** An absent member and sample rows, for tests of what waits for it and what it resends. */

import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { AbsenceRows } from '../../../broker/state/tables/absence-rows.ts';
import type { Activation, ActivationRecord } from '../../../broker/state/tables/activation-rows.ts';
import type { NewApproval } from '../../../broker/state/tables/approval-rows.ts';
import type { KeyVersionRow } from '../../../broker/state/tables/key-rows.ts';

export const ABSENCE = { epoch: 'e', version: 0, root: '', since: Date.parse('2026-01-01T00:00:00Z') };

export function switchedStore(): StateStore {
  const store = new StateStore(':memory:');
  store.switchOver();
  return store;
}

export function beginAbsence(store: StateStore): AbsenceRows {
  const absences = new AbsenceRows(store);
  absences.begin(['c'], ABSENCE);
  return absences;
}

export function activation(number: number, way: Activation['way']): ActivationRecord {
  const id = `${way} ${number}`;
  const rest = { before: '', by: '', why: '', origin: '', differences: [], furtherDifferences: 0 };
  return { number, inForce: { id, hash: id, way, ...rest } };
}

export function approvalRow(id: string): NewApproval {
  return { id, requestKey: id, act: '{}', catalogEntry: '', quorum: '{}', why: '', openedAt: 1, notAfter: 2 };
}

export function keyRow(name: string, state: string, ckaId: string = name): KeyVersionRow {
  const at = new Date(ABSENCE.since).toISOString();
  return {
    name,
    version: 1,
    purpose: 'encrypt',
    algorithms: ['A256GCM'],
    spec: '{"type":"aes"}',
    state,
    stateSince: at,
    compromisedAt: '',
    createdAt: at,
    provenance: 'created',
    verify: '',
    decryptOnly: false,
    rawSigning: false,
    madeWith: 1,
    objects: [{ tokenSerial: 's', ckaId, publicKey: Buffer.of(), proof: Buffer.of(), takenOffAt: '' }],
  };
}
