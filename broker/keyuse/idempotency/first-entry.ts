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
  entry(leafIndex: number): Promise<Pick<Entry, 'time' | 'input' | 'output'> | undefined>;
}

interface FirstEntry extends IndexedRequest {
  /** True if it describes the result in the request's row. The entry of a failed try does not. */
  readonly describesResult?: boolean;
}

/** What a retry may rely on. With neither part, it is a new use. */
export interface FoundTries {
  readonly row?: StoredRequest | undefined;
  readonly logged?: FirstEntry | undefined;
}

/** Exceeds the difference between members' clocks. */
const CLEARLY_LATER_MS = 10_000;

/**
 * An entry holds neither dates nor random values, so it has paid only for the content that `row` rebuilds. An id can
 * also start a new use after its row is pruned, and the entry may then be that of the previous use.
 */
export async function triesOfGeneratedContent(
  logged: LoggedRequests,
  indexed: IndexedRequest | undefined,
  row: StoredRequest | undefined,
): Promise<FoundTries> {
  if (indexed === undefined || row === undefined) return { row };
  const entry = await logged.entry(indexed.leafIndex);
  if (contentOf(row) === undefined) {
    // Unless it belongs to a later use, the row is from a backup that was taken before its content was released.
    return entry !== undefined && row.at > Date.parse(entry.time) + CLEARLY_LATER_MS ? { row } : {};
  }
  if (entry === undefined) return { row };
  const content = entry.input?.sha256;
  if (content !== undefined && content !== contentOf(row)) return { row };
  const signature = entry.output?.sha256;
  const describesResult = signature !== undefined && signature === row.result?.output.sha256;
  return { row, logged: { ...indexed, describesResult } };
}

/** Returns the SHA-256 of the content that the row rebuilds, in base64url. Undefined if no try had built any. */
function contentOf({ content, result }: StoredRequest): string | undefined {
  return content === undefined ? result?.input.sha256 : Buffer.from(content).toString('base64url');
}
