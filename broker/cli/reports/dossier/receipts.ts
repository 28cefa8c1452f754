/** Fetches the receipts of a dossier, embeds them in it, and verifies them offline. */

import { parseEntry } from '../../../audit/entry/entry-format.ts';
import { unreadGap } from '../../../audit/history/verdict.ts';
import { parseTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { leafHash } from '../../../audit/tlog/hash.ts';
import { parseNote } from '../../../audit/tlog/note.ts';
import { inclusionProof } from '../../../audit/tlog/proof.ts';
import { requireTile } from '../../../audit/tlog/published.ts';
import { nodesFromTiles, tileWidth } from '../../../audit/tlog/tile.ts';
import { formatTlogProof, parseTlogProof } from '../../../audit/tlog/tlog-proof.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readTextFile } from '../../input/files.ts';
import { readTrustOptions, type TrustFlags } from '../../input/witness-policy.ts';
import type { OpenLog } from '../../investigation/query/open-log.ts';
import type { Answer } from '../../runner/answer.ts';
import { checkReceipt, checkReceiptWitnesses } from '../../shared/check-receipt.ts';
import type { CliContext } from '../../shared/context.ts';
import { table } from '../../shared/output.ts';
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

/** Each request for a receipt writes an audit entry. */
const MAX_RECEIPTS = 1000;
/** Denied, pruned meanwhile, or unsigned because the log key's token is unavailable. */
const NO_RECEIPT = ['POLICY_DENIED', 'REQUEST_INVALID', 'CONFLICT', 'TOKEN_UNREACHABLE'];
const MAX_FILE_BYTES = 256 * 1024 * 1024;
const BEGIN = '-----BEGIN LASTMILE RECEIPTS-----';
const END = '-----END LASTMILE RECEIPTS-----';

/** Fetches a receipt for each entry that the dossier cites, those about custody first. A missing one adds a gap. */
export async function fetchReceipts(context: CliContext, logs: readonly OpenLog[], facts: KeyFacts) {
  const { events, findings, selfTests, reconciliation, users, denials, gaps } = facts;
  const cited = new Map<string, Pick<Receipt, 'origin' | 'leaf'>>();
  const cite = ({ origin }: Pick<Receipt, 'origin'>, ...leaves: (number | undefined)[]): void => {
    for (const leaf of leaves) if (leaf !== undefined) cited.set(`${origin} ${leaf}`, { origin, leaf });
  };
  for (const one of events) cite(one, one.leaf, ...one.approvers.map((vote) => vote.leaf));
  for (const one of findings) cite(one, one.leaf, one.acknowledged?.leaf);
  for (const one of [...facts.quarantines, ...facts.pinCustody]) cite(one, one.leaf);
  for (const one of reconciliation) cite(one, one.lastLeaf);
  for (const one of [...selfTests, ...users, ...denials]) cite(one, one.firstLeaf, one.lastLeaf);
  await dropUnsigned(context, cited, logs);
  const receipts: Receipt[] = [];
  let why = `a dossier holds at most ${MAX_RECEIPTS}`;
  for (const { origin, leaf } of [...cited.values()].slice(0, MAX_RECEIPTS)) {
    context.onProgress?.(`receipt ${receipts.length + 1} of ${cited.size}`);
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
  if (missing > 0) gaps.push(unreadGap(`${missing} cited entries have no receipt: ${why}`));
  return receipts.sort((a, b) => a.leaf - b.leaf);
}

/** Drops the entries after the last checkpoint of a final log, which nobody will ever sign. */
async function dropUnsigned(
  context: CliContext,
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
  context.warn?.(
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

/** Encodes the receipts as text that neither Markdown nor HTML needs to escape. */
export function armour(receipts: readonly Receipt[]): string {
  const base64 = Buffer.from(JSON.stringify({ receipts })).toString('base64');
  return [BEGIN, ...base64.match(/.{1,96}/g)!, END].join('\n');
}

function receiptsIn(text: string, file: string): Receipt[] {
  const isJson = text.trimStart().startsWith('{');
  // The receipts are the last part of a dossier. An earlier marker could be a user's text.
  const start = text.lastIndexOf(BEGIN);
  if (!isJson && start < 0)
    throw new CliError(EXIT.usage, `\`${file}\` is not a key dossier: it has no receipts`);
  try {
    const armoured = text.slice(start + BEGIN.length, text.indexOf(END, start));
    const parsed: Receipt[] = JSON.parse(isJson ? text : Buffer.from(armoured, 'base64').toString()).receipts;
    return parsed.map(({ leaf, entry, receipt }) => ({ leaf, entry: `${entry}`, receipt: `${receipt}` }));
  } catch (cause) {
    throw new CliError(EXIT.unverified, `the receipts in \`${file}\` are missing or damaged`, {
      advice: 'get an unchanged copy of the dossier',
      cause,
    });
  }
}

/** Implements `audit verify --dossier`. Lists the proven entries, because the rest of a dossier is not signed. */
export async function verifyDossier(context: CliContext, file: string, flags: TrustFlags): Promise<Answer> {
  const { verifierKeys, witnessPolicy } = await readTrustOptions(context, flags);
  if (verifierKeys === undefined)
    throw new CliError(EXIT.usage, 'a dossier can only be verified with a key from a trusted source', {
      advice: `give --verifier-key with the key that you kept from ${lastmile`audit verifier-key`}, not one that came with the dossier`,
    });
  const receipts = receiptsIn(await readTextFile(context, file, MAX_FILE_BYTES), file);
  const entries = receipts.map(({ leaf, entry, receipt }) => {
    checkReceipt(receipt, leafHash(Buffer.from(entry)), leaf, verifierKeys);
    checkReceiptWitnesses(receipt, witnessPolicy);
    return parseEntry(Buffer.from(entry));
  });
  if (entries.length === 0)
    throw new CliError(EXIT.incomplete, `\`${file}\` has no receipts, so nothing was verified`);
  const origins = receipts.map(({ receipt }) => parseTlogProof(receipt).checkpoint.split('\n', 1)[0]);
  const rows = entries.map((e, i) => [
    origins.some((origin) => origin !== origins[0]) ? `${origins[i]} #${e.leaf}` : e.leaf,
    e.time,
    e.operation,
    e.key ?? '',
    e.reason ?? e.decision,
    e.subject,
  ]);
  const text = `${table(['ENTRY', 'TIME', 'OPERATION', 'KEY', 'RESULT', 'SUBJECT'], rows)}
${entries.length} receipts are valid: these entries are in the signed audit log.
The dossier's text is not signed. Compare it with these entries, which --json prints in full.
`;
  return { json: { entries }, text: () => text };
}
