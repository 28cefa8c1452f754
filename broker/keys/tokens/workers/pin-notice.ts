/** A copy of a serial's `PinRow` beside state.db, for `lastmile doctor`: a broker that runs has the lock on the database. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { withoutArguments } from '../../../../hsm-adapters/pin-command-name.ts';
import type { PinRow } from '../../../state/tables/pin-rows.ts';

/** JSON. The broker writes it at each change and each start, and never reads it. */
export function pinNoticeFile(stateDirectory: string, serial: string): string {
  return join(stateDirectory, `pin-notice-${Buffer.from(serial).toString('hex')}.json`);
}

/** Undefined: this serial has had neither a hold nor a change of its PIN. @throws when that cannot be told */
export async function readPinNotice(stateDirectory: string, serial: string): Promise<PinRow | undefined> {
  try {
    const row = JSON.parse(await readFile(pinNoticeFile(stateDirectory, serial), 'utf8')) as PinRow;
    return { ...row, old: withoutArguments(row.old), next: withoutArguments(row.next) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
