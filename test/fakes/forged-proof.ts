/** Rewrites a proof as the holder of the log key can: any entries, with valid receipts. */

import { hash } from 'node:crypto';
import { signaturesDigest } from '../../broker/approvals/audit/used-approval.ts';
import { formatTreeHead } from '../../broker/audit/tlog/checkpoint.ts';
import { leafHash, nodeHash } from '../../broker/audit/tlog/hash.ts';
import { formatNote, type VerifierKey } from '../../broker/audit/tlog/note.ts';
import { formatTlogProof } from '../../broker/audit/tlog/tlog-proof.ts';
import { describeSignature } from '../../broker/keyuse/operations/signature-check.ts';

type Json = ReturnType<typeof JSON.parse>;

export interface LogSigner {
  readonly key: VerifierKey;
  sign(text: string): Uint8Array | Promise<Uint8Array>;
}

/** Returns the proof with its entries parsed, for a test to change. */
export function openProof(text: string | Buffer): Json {
  const proof = JSON.parse(String(text));
  const parse = ({ entry }: Json) => JSON.parse(entry);
  return { ...proof, use: parse(proof.use), request: parse(proof.request), votes: proof.votes.map(parse) };
}

/** Makes the use's entry describe another ES256 signature of a digest. */
export function describeUse({ use }: Json, file: string | Buffer, signature: Uint8Array): void {
  use.input = { kind: 'digest', bytes: 32, sha256: hash('sha256', file, 'base64url') };
  use.output = describeSignature('ES256', signature);
}

/** Makes the use's entry cite the proof's present votes. */
export function citeVotes({ use, votes }: Json): void {
  use.inputs.approval.votes = votes.map(({ leaf }: Json) => leaf);
  use.inputs.approval.signatures = signaturesDigest(votes.map(({ detail }: Json) => detail.signature));
}

/** Puts the entries at their `leaf` in a new tree, signs it, and returns the proof. */
export async function forgeProof(opened: Json, { key, sign }: LogSigner): Promise<Json> {
  const entries = [opened.use, opened.request, ...opened.votes];
  const treeSize = 2 ** Math.max(...entries.map(({ leaf }) => leaf)).toString(2).length;
  let level: Uint8Array[] = Array.from({ length: treeSize }, (_, index) =>
    leafHash(Buffer.from(JSON.stringify(entries.find(({ leaf }) => leaf === index) ?? {}))),
  );
  const levels: Uint8Array[][] = [];
  while (level.length > 1) {
    levels.push(level);
    level = level.flatMap((left, i, all) => (i % 2 === 0 ? [nodeHash(left, all[i + 1]!)] : []));
  }
  const text = formatTreeHead({ origin: key.name, treeSize, rootHash: level[0]! });
  const checkpoint = formatNote({ text, signatures: [{ ...key, signature: await sign(text) }] });
  const [use, request, ...votes] = entries.map((entry) => {
    const hashes = levels.map((nodes, height) => nodes[(entry.leaf >> height) ^ 1]!);
    return {
      entry: JSON.stringify(entry),
      receipt: formatTlogProof({ leafIndex: entry.leaf, hashes, checkpoint }),
    };
  });
  return { ...opened, use, request, votes };
}
