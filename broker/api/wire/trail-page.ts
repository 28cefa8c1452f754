/** Builds a page of one subject's audit trail, for both Audit.Export and KeyUse.GetTrail. */

import { parseInstant } from '../../../policy/names/instant.ts';
import { causeOfAuditError } from '../../audit/entry/audit-failure.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { type ExportedLog, type ExportQuery, exportPage } from '../../audit/export/export-page.ts';
import { ExportError } from '../../audit/export/page-token.ts';
import type { Disclosure } from '../../audit/export/page-writer.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import type { GetTrailRequest__Output } from '../../proto/gen/lastmile/v1/GetTrailRequest.ts';
import { withCallSignal } from './call-signal.ts';

export interface TrailSource {
  readonly exported: () => ExportedLog;
  /** Returns the C2SP vkeys of the current signing keys, with the active one first. */
  readonly verifierKeys: () => readonly string[];
}

export function parseTrailRequest(
  subject: string,
  { since, until, pageToken }: GetTrailRequest__Output,
): ExportQuery {
  if (pageToken !== '') return { subject, pageToken };
  const from = parseInstant(since);
  const to = until === '' ? Number.POSITIVE_INFINITY : parseInstant(until);
  if (from === undefined || to === undefined || from >= to)
    throw new Failure(
      'REQUEST_INVALID',
      'since must be before until, and both must be RFC 3339 times with an offset',
    );
  return {
    subject,
    since: new Date(from).toISOString(),
    until: until === '' ? undefined : new Date(to).toISOString(),
  };
}

export function trailReadDetail(query: ExportQuery) {
  const workload = query.subject;
  return 'pageToken' in query
    ? { workload, continued: true }
    : { workload, since: query.since, until: query.until };
}

/** Returns the response message. @throws Failure, AuditError */
export async function trailPage(source: TrailSource, query: ExportQuery, disclosure: Disclosure, call: Call) {
  try {
    const page = await withCallSignal(call, (signal) =>
      exportPage(source.exported(), query, disclosure, signal),
    );
    return { ...page, subject: query.subject, verifierKeys: source.verifierKeys() };
  } catch (cause) {
    const isCallerVisible =
      cause instanceof ExportError || (cause instanceof AuditError && cause.reason === 'AUDIT_INCONSISTENT');
    if (!isCallerVisible) throw cause;
    const because = causeOfAuditError(cause);
    throw new Failure(cause.reason, cause.message, { because, cause });
  }
}
