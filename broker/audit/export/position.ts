/** Where an export goes on. The caller carries it as a page token, so the broker keeps nothing between pages. */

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

/** It grants nothing and needs no signature: the subject, and what may be seen, are decided anew for each page. */
export interface Position {
  /** Of the checkpoint that the proofs lead to. */
  readonly treeSize: number;
  /** The subject's entries from this leaf index on are still to come, up to `before`. */
  from: number;
  readonly before: number;
  /** Bytes that were sent already of a line that is longer than a page. */
  offset: number;
  /** Names of the attachments that were dealt with last, oldest first. */
  readonly recent: Readonly<Record<AttachmentType, string[]>>;
}

const MAX_TOKEN_LENGTH = 65_536;

export function formatPosition(position: Position): string {
  return Buffer.from(JSON.stringify(position)).toString('base64url');
}

/** @param signedSize of the newest checkpoint @throws ExportError */
export function parsePosition(token: string, signedSize: number): Position {
  let parsed: unknown;
  try {
    if (token.length <= MAX_TOKEN_LENGTH) parsed = JSON.parse(Buffer.from(token, 'base64url').toString());
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  const { treeSize, from, before, offset, recent } = membersOf(parsed);
  const invalid = () => new ExportError('REQUEST_INVALID', 'page_token is not one that this broker gave');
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
