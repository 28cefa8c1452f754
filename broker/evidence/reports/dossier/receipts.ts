/** Fetches a receipt for each entry that a dossier cites. */

import { unreadGap } from '../../../audit/history/verdict.ts';
import { parseTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { parseNote } from '../../../audit/tlog/note.ts';
import { inclusionProof } from '../../../audit/tlog/proof.ts';
import { requireTile } from '../../../audit/tlog/published.ts';
import { nodesFromTiles, tileWidth } from '../../../audit/tlog/tile.ts';
import { formatTlogProof } from '../../../audit/tlog/tlog-proof.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import type { OpenLog } from '../../query/open-log.ts';
import type { KeyFacts } from './collect.ts';

export interface Receipt {
  /** Set if the dossier covers several logs. */
  readonly origin?: string | undefined;
  readonly leaf: number;
  /** Exactly as logged. */
  readonly entry: string;
  /** c2sp.org/tlog-proof@v1. */
  readonly receipt: string;
}

interface Observer {
  readonly onProgress?: (detail: string) => void;
  readonly warn?: (warning: string) => void;
}

/** Each request for a receipt writes an audit entry. */
const MAX_RECEIPTS = 1000;
/** Denied, pruned meanwhile, or unsigned because the log key's token is unavailable. */
const NO_RECEIPT = ['POLICY_DENIED', 'REQUEST_INVALID', 'CONFLICT', 'TOKEN_UNREACHABLE'];

/** Fetches a receipt for each entry that the dossier cites. A missing one adds a gap. */
export async function fetchReceipts(observer: Observer, logs: readonly OpenLog[], facts: KeyFacts) {
  const cited = citedEntries(facts);
  await dropUnsigned(observer, cited, logs);
  const receipts: Receipt[] = [];
  let why = `a dossier holds at most ${MAX_RECEIPTS}`;
  for (const { origin, leaf } of [...cited.values()].slice(0, MAX_RECEIPTS)) {
    observer.onProgress?.(`receipt ${receipts.length + 1} of ${cited.size}`);
    try {
      const { bytes, receipt } = await prove(logs.find((one) => one.origin === origin) ?? logs[0]!, leaf);
      if (bytes && receipt) receipts.push({ origin, leaf, entry: Buffer.from(bytes).toString(), receipt });
      else why = 'no signed checkpoint covers them';
    } catch (error) {
      if (!(error instanceof LastmileError) || !NO_RECEIPT.includes(error.reason)) throw error;
      why = error.message;
      if (error.reason === 'POLICY_DENIED') break;
    }
  }
  const missing = cited.size - receipts.length;
  if (missing > 0) facts.gaps.push(unreadGap(`${missing} cited entries have no receipt: ${why}`));
  return receipts.sort((a, b) => a.leaf - b.leaf);
}

/** Puts the entries about public keys and custody first, because a dossier's receipts are limited. */
function citedEntries(facts: KeyFacts): Map<string, Pick<Receipt, 'origin' | 'leaf'>> {
  const { events, findings, selfTests, reconciliation, users, denials } = facts;
  const cited = new Map<string, Pick<Receipt, 'origin' | 'leaf'>>();
  const cite = ({ origin }: Pick<Receipt, 'origin'>, ...leaves: (number | undefined)[]): void => {
    for (const leaf of leaves) if (leaf !== undefined) cited.set(`${origin} ${leaf}`, { origin, leaf });
  };
  for (const one of [...facts.softwareTests, ...facts.withdrawnKeys, ...facts.loggedKeys]) {
    cite(one, one.leaf);
  }
  for (const one of events) cite(one, one.leaf, ...one.approvers.map((vote) => vote.leaf));
  for (const one of findings) cite(one, one.leaf, one.acknowledged?.leaf);
  for (const one of [...facts.quarantines, ...facts.pinCustody]) cite(one, one.leaf);
  for (const one of reconciliation) cite(one, one.lastLeaf);
  for (const one of [...selfTests, ...users, ...denials]) cite(one, one.firstLeaf, one.lastLeaf);
  return cited;
}

/** Drops the entries after the last checkpoint of a final log, which nobody will ever sign. */
async function dropUnsigned(
  observer: Observer,
  cited: Map<string, Pick<Receipt, 'origin' | 'leaf'>>,
  logs: readonly OpenLog[],
): Promise<void> {
  const before = cited.size;
  for (const { origin, files } of logs.filter(({ isFinal }) => isFinal)) {
    const size = signedSize(Buffer.from((await files?.read('checkpoint')) ?? []).toString());
    for (const [id, one] of cited) {
      if (one.origin === origin && one.leaf >= size) cited.delete(id);
    }
  }
  if (cited.size === before) return;
  observer.warn?.(
    `${before - cited.size} cited entries have no receipt: their broker crashed before it signed them`,
  );
}

function signedSize(checkpoint: string): number {
  return checkpoint ? parseTreeHead(parseNote(checkpoint).text).treeSize : 0;
}

/** Asks the broker for a receipt. For a copy or an archived entry, builds it from the tree and the last checkpoint. */
async function prove(source: OpenLog, leafIndex: number) {
  const { client, log, files, archivedBefore = 0 } = source;
  if (client && leafIndex >= archivedBefore) {
    const { entry, receipt } = await client.audit('GetEntry', { leafIndex });
    return { bytes: entry?.entry, receipt };
  }
  const checkpoint = Buffer.from((await files.read('checkpoint')) ?? []).toString();
  const size = signedSize(checkpoint);
  if (leafIndex >= size) return {};
  const nodes = nodesFromTiles((level, index) =>
    requireTile(files, { level, index, width: tileWidth(size, level, index) }),
  );
  const hashes = await inclusionProof(leafIndex, size, nodes);
  const { entries } = await log.page({}, { from: leafIndex, before: leafIndex + 1 });
  return { bytes: entries[0]?.bytes, receipt: formatTlogProof({ leafIndex, hashes, checkpoint }) };
}
