/** Converts the durable state of an idempotent request to and from its database row. */

import type { ClaimSet } from '../../approvals/request/verified-claims.ts';
import type { Attempt, DigestedContent, EntryDraft } from '../../audit/entry/entry.ts';
import type { RequestRow } from '../../state/tables/request-rows.ts';
import type { ReservationRecord } from './retry-state.ts';

/** A public result that consumes a serial number. It is stored in full so that it is never produced twice. */
export interface StoredResult {
  readonly bytes: Uint8Array;
  /** The fields for the audit entry, in case the broker stops before writing it. */
  readonly input: DigestedContent;
  readonly output: DigestedContent;
  readonly detail?: EntryDraft['detail'];
  /** The claims of the run that obtained the result. */
  readonly claimSets?: readonly ClaimSet[] | undefined;
}

export interface StoredRequest extends Pick<RequestRow, 'subject' | 'id' | 'digest' | 'at'> {
  /** The key version. Undefined if it is unknown or the row predates this field. */
  readonly version: number | undefined;
  /** The random values in the built content. `at` is the time that the content is built for. */
  readonly randoms: readonly Uint8Array[];
  readonly record: ReservationRecord | undefined;
  readonly content: Uint8Array | undefined;
  readonly attempts: readonly Attempt[];
  readonly result: StoredResult | undefined;
}

/** The JSON body of a row, with bytes in base64url. */
interface Body extends Pick<StoredRequest, 'attempts'> {
  readonly writer?: string | undefined;
  readonly version?: number | undefined;
  readonly randoms: readonly string[];
  readonly taken?: StoredRequest['record'];
  readonly content?: string | undefined;
  readonly result?: Omit<StoredResult, 'bytes'> | undefined;
}

/** @param writer in a cluster, the `writer` of the `RequestAttempt` */
export function rowOf(request: StoredRequest, writer?: string): RequestRow {
  const { subject, id, digest, at, version, randoms, record, content, attempts, result } = request;
  const body: Body = {
    writer,
    version,
    randoms: randoms.map(base64url),
    taken: record,
    content: content === undefined ? undefined : base64url(content),
    attempts,
    result:
      result === undefined
        ? undefined
        : { input: result.input, output: result.output, detail: result.detail, claimSets: result.claimSets },
  };
  return { subject, id, digest, at, body: JSON.stringify(body), result: result?.bytes ?? null };
}

export function storedRequest({ body, result: bytes, ...row }: RequestRow): StoredRequest {
  const { version, randoms, taken, content, attempts, result } = JSON.parse(body) as Body;
  return {
    ...row,
    version,
    randoms: randoms.map((text) => Buffer.from(text, 'base64url')),
    record: taken,
    content: content === undefined ? undefined : Buffer.from(content, 'base64url'),
    attempts,
    result: result === undefined || bytes === null ? undefined : { ...result, bytes },
  };
}

function base64url(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64url');
}
