/** Finds the audit entry that carries a request's charges, and decides whether it has paid for a retry. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import type { StoredRequest } from './stored-request.ts';

interface IndexedRequest {
  readonly leafIndex: number;
  readonly digest: string;
  readonly rule: string;
}

export interface LoggedRequests {
  /** Finds the first entry of the latest use under this id, if that use reserved or stored something. */
  find(subject: string, id: string): IndexedRequest | undefined;
  /** Resolves to undefined if the entry does not exist. */
  entry(leafIndex: number): Promise<Pick<Entry, 'input' | 'output'> | undefined>;
}

export interface FirstEntry extends IndexedRequest {
  /** True if it describes the result in the request's row. The entry of a failed try does not. */
  readonly describesResult?: boolean;
}

/**
 * Returns `indexed` if it paid for the generated content that `row` rebuilds. An entry holds neither dates nor random
 * values, so without the row a retry would get other content. An id can also start a new use after its row is pruned,
 * and the entry may then be that of the previous use.
 */
export async function entryOfGeneratedContent(
  logged: LoggedRequests,
  indexed: IndexedRequest | undefined,
  row: StoredRequest | undefined,
): Promise<FirstEntry | undefined> {
  if (indexed === undefined || row === undefined) return undefined;
  const entry = await logged.entry(indexed.leafIndex);
  if (entry === undefined) return undefined;
  const content = entry.input?.sha256;
  if (content !== undefined && content !== contentOf(row)) return undefined;
  const signature = entry.output?.sha256;
  return { ...indexed, describesResult: signature !== undefined && signature === row.result?.output.sha256 };
}

/** Returns the SHA-256 of the content that the row rebuilds, in base64url. Undefined if no try had built any. */
export function contentOf({ content, result }: StoredRequest): string | undefined {
  return content === undefined ? result?.input.sha256 : Buffer.from(content).toString('base64url');
}
