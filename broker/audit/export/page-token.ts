/** Encodes an export's cursor as a page token, so that the broker keeps no state between pages. */

import { type AttachmentType, membersOf, RECENT } from '../tlog/bundle/references.ts';
import { isCount } from '../tlog/hash.ts';

export class ExportError extends Error {
  override readonly name = 'ExportError';
  readonly reason: 'REQUEST_INVALID' | 'CONFLICT';

  constructor(reason: ExportError['reason'], message: string) {
    super(message);
    this.reason = reason;
  }
}

/** Needs no signature, because the broker authorizes the subject and its entries again for each page. */
export interface ExportCursor {
  /** Tree size of the checkpoint that the proofs are for. */
  readonly treeSize: number;
  /** The subject's entries in the leaf range [`from`, `before`) remain to be exported. */
  from: number;
  readonly before: number;
  /** Bytes already sent of a line that spans pages. */
  offset: number;
  /** Names of the most recently handled attachments, oldest first. */
  readonly recent: Readonly<Record<AttachmentType, string[]>>;
}

const MAX_TOKEN_LENGTH = 65_536;

export function formatPageToken(position: ExportCursor): string {
  return Buffer.from(JSON.stringify(position)).toString('base64url');
}

/** `signedSize` is the tree size of the latest checkpoint. @throws ExportError */
export function parsePageToken(token: string, signedSize: number): ExportCursor {
  let parsed: unknown;
  try {
    if (token.length <= MAX_TOKEN_LENGTH) parsed = JSON.parse(Buffer.from(token, 'base64url').toString());
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  const { treeSize, from, before, offset, recent } = membersOf(parsed);
  const invalid = () => new ExportError('REQUEST_INVALID', 'page_token was not issued by this broker');
  if (!isCount(treeSize) || !isCount(from) || !isCount(before) || !isCount(offset)) throw invalid();
  if (from >= before || before > treeSize || treeSize > signedSize) throw invalid();
  const names = (type: AttachmentType): string[] => {
    const list = membersOf(recent)[type];
    if (!Array.isArray(list) || list.length > RECENT[type] || list.some((name) => typeof name !== 'string'))
      throw invalid();
    return list;
  };
  return {
    treeSize,
    from,
    before,
    offset,
    recent: { policy: names('policy'), evidence: names('evidence'), cited: names('cited') },
  };
}
