/** Audits a change with two entries: one for its start and one for its outcome. */

import { explainDiskFull } from '../../common/errors/disk-full.ts';
import { asFailure, Failure } from '../../common/errors/failure.ts';
import { AuditError, type AuditLog, type EntryDraft, type EntryValue } from './entry.ts';

/** Adds fields to the `detail` of the outcome entry. */
export type AddAuditDetail = (more: { readonly [name: string]: EntryValue }) => void;

/**
 * Runs a change between two audit entries. The start entry is durable before `run` is called, and the outcome entry
 * before this returns. The outcome entry refers to the start entry in `begun` and includes the fields that `run` noted.
 *
 * `run` receives the start entry's leaf index. A freeze has no start entry, because it must take effect even if the log cannot be written.
 *
 * @throws AuditError if the start entry cannot be written; Failure for any later error
 */
export async function auditedChange<T>(
  audit: Pick<AuditLog, 'append'>,
  { detail = {}, ...common }: EntryDraft,
  run: (note: AddAuditDetail, begun: number) => T | Promise<T>,
): Promise<{ readonly value: T; readonly leafIndex: number }> {
  let ended = detail;
  let begunAt = 0;
  if (common.kind !== 'freeze') {
    const begun = await audit.append({
      ...common,
      performed: 'unknown',
      detail: { ...detail, stage: 'begun' },
    });
    begunAt = begun.leafIndex;
    ended = { ...detail, begun: begunAt };
  }
  let value: T;
  try {
    value = await run((found) => {
      ended = { ...ended, ...found };
    }, begunAt);
  } catch (error) {
    const failure =
      error instanceof AuditError
        ? new Failure(error.reason, error.message, { performed: 'unknown', cause: error })
        : explainDiskFull(asFailure(error));
    const { reason, performed, metadata } = failure;
    try {
      await audit.append({ ...common, reason, performed, detail: { ...ended, ...metadata } });
    } catch (cause) {
      if (failure.reason === 'INTERNAL') throw failure;
      throw new Failure(
        reason,
        `${failure.message} (this outcome was not audited: the audit log cannot be written)`,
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
    throw new Failure(
      'AUDIT_UNAVAILABLE',
      'the change was applied but not audited: the audit log cannot be written',
      {
        performed: 'yes',
        cause,
      },
    );
  }
}

/** Like `auditedChange`, for a change that the broker performs itself on behalf of `by`. Throws the same errors. */
export async function auditedBrokerChange<T>(
  audit: Pick<AuditLog, 'append'>,
  operation: string,
  { key, by, reason }: { readonly key: string; readonly by: string; readonly reason: string },
  more: { readonly [name: string]: EntryValue },
  run: (note: AddAuditDetail) => T | Promise<T>,
): Promise<T> {
  const detail = { ...more, by, why: reason };
  const { value } = await auditedChange(
    audit,
    { kind: 'method', subject: 'lastmile', operation, key, decision: 'allow', detail },
    run,
  );
  return value;
}
