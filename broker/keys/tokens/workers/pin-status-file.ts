/** Keeps a copy of each `PinRow` beside state.db for `lastmile doctor`, because a running broker locks the database. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { redactPinCommand } from '../../../../hsm-adapters/pin-command-name.ts';
import type { PinRow } from '../../../state/tables/pin-rows.ts';

/** Returns the JSON file's path. The broker writes it at startup and on each change, and never reads it. */
export function pinStatusFile(stateDirectory: string, serial: string): string {
  return join(stateDirectory, `pin-notice-${Buffer.from(serial).toString('hex')}.json`);
}

/** Returns undefined if the serial has never had a hold or a PIN change. Throws if the file is unreadable. */
export async function readPinStatus(stateDirectory: string, serial: string): Promise<PinRow | undefined> {
  try {
    const row = JSON.parse(await readFile(pinStatusFile(stateDirectory, serial), 'utf8')) as PinRow;
    return { ...row, old: redactPinCommand(row.old), next: redactPinCommand(row.next) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
