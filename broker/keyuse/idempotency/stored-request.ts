/** What is durable of a request that carries an id, and the row of the state that has it. */

import type { Attempt, DigestedContent, EntryDraft } from '../../audit/entry/entry.ts';
import type { RequestRow } from '../../state/tables/request-rows.ts';
import type { CostRecord } from './request-use.ts';

/** A result that is public and costs a serial number: kept whole, so that it is not made twice. */
export interface StoredResult {
  readonly bytes: Uint8Array;
  /** What its entry has to say, where that was not written before the broker ended. */
  readonly input: DigestedContent;
  readonly output: DigestedContent;
  readonly detail?: EntryDraft['detail'];
}

interface StoredRequest extends Pick<RequestRow, 'subject' | 'id' | 'digest' | 'at'> {
  /** Of the key. Undefined: not known, or from before it was kept. */
  readonly version: number | undefined;
  /** What was drawn for what is built, which is built for the moment `at`. */
  readonly randoms: readonly Uint8Array[];
  readonly record: CostRecord | undefined;
  readonly content: Uint8Array | undefined;
  readonly attempts: readonly Attempt[];
  readonly result: StoredResult | undefined;
}

/** What a row has as JSON: bytes are base64url. */
interface Body extends Pick<StoredRequest, 'attempts'> {
  readonly writer?: string | undefined;
  readonly version?: number | undefined;
  readonly randoms: readonly string[];
  readonly taken?: StoredRequest['record'];
  readonly content?: string | undefined;
  readonly result?: Omit<StoredResult, 'bytes'> | undefined;
}

/** @param writer of a `RequestTry`, where there are several brokers */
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
        : { input: result.input, output: result.output, detail: result.detail },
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
