/** Changes between two entries of the log: that one is begun, and how it ended. */

import { namingFullDisk } from '../../common/errors/disk-full.ts';
import { asFailure, Failure } from '../../common/errors/failure.ts';
import { AuditError, type AuditLog, type EntryDraft, type EntryValue } from './entry.ts';

/** Adds to the detail of the entry that says how a change ended. */
export type Note = (more: { readonly [name: string]: EntryValue }) => void;

/**
 * The first entry is there before anything is done, the second before anybody hears of it. The second names the first (`begun`),
 * and has what `run` noted. A freeze has the second alone: it comes before everything, a log that cannot be written included.
 *
 * @throws AuditError when it cannot be put on record that it is begun; otherwise Failure
 */
export async function recordedChange<T>(
  audit: Pick<AuditLog, 'append'>,
  { detail = {}, ...common }: EntryDraft,
  run: (note: Note) => T | Promise<T>,
): Promise<{ readonly value: T; readonly leafIndex: number }> {
  let ended = detail;
  if (common.kind !== 'freeze') {
    const begun = await audit.append({
      ...common,
      performed: 'unknown',
      detail: { ...detail, stage: 'begun' },
    });
    ended = { ...detail, begun: begun.leafIndex };
  }
  let value: T;
  try {
    value = await run((found) => {
      ended = { ...ended, ...found };
    });
  } catch (error) {
    const failure =
      error instanceof AuditError
        ? new Failure(error.reason, error.message, { performed: 'unknown', cause: error })
        : namingFullDisk(asFailure(error));
    const { reason, performed, metadata } = failure;
    try {
      await audit.append({ ...common, reason, performed, detail: { ...ended, ...metadata } });
    } catch (cause) {
      if (failure.reason === 'INTERNAL') throw failure;
      throw new Failure(
        reason,
        `${failure.message} (and how this ended is not on record: the audit log cannot be written)`,
        {
          performed,
          metadata,
          cause,
        },
      );
    }
    throw failure;
  }
  try {
    const { leafIndex } = await audit.append({ ...common, performed: 'yes', detail: ended });
    return { value, leafIndex };
  } catch (cause) {
    throw new Failure('AUDIT_UNAVAILABLE', 'done, but not on record: the audit log cannot be written', {
      performed: 'yes',
      cause,
    });
  }
}

/** The same for what the broker does by itself, for whoever wanted it. @throws as `recordedChange` does */
export async function recordedOwnChange<T>(
  audit: Pick<AuditLog, 'append'>,
  operation: string,
  { key, by, reason }: { readonly key: string; readonly by: string; readonly reason: string },
  more: { readonly [name: string]: EntryValue },
  run: (note: Note) => T | Promise<T>,
): Promise<T> {
  const detail = { ...more, by, why: reason };
  const { value } = await recordedChange(
    audit,
    { kind: 'method', subject: 'lastmile', operation, key, decision: 'allow', detail },
    run,
  );
  return value;
}
