/** Formats and reads the proof of a signature, which docs/reference/approval-format.md describes. */

import { z } from 'zod';
import { MAX_APPROVERS } from '../../../policy/schema/quorum-schema.ts';
import { formatPath } from '../../../policy/source/source.ts';
import { exceededEntryLimit, exceededJsonLimit } from '../../audit/tlog/json-limits.ts';
import { decodeText } from '../../base/decode.ts';
import { withJsonMistake } from '../../base/pasted.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { OutputForm } from '../input/derived-output.ts';
import { readFileBytes } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';

const MAX_PROOF_BYTES = 8 * 1024 * 1024;
/** A schema error can quote every unknown member. */
const MAX_MESSAGE_LENGTH = 200;
/** A proof has at most one vote of each approver, and a vote has three items. */
const PROOF_LIMITS = { items: 4 * MAX_APPROVERS, depth: 8 };

const entryText = z.string().superRefine((text, context) => {
  const exceeded = exceededEntryLimit(text);
  if (exceeded !== undefined) context.addIssue(`it ${exceeded}`);
});
const loggedEntry = z.strictObject({ entry: entryText, receipt: z.string() });
const proofSchema = z.strictObject({
  format: z.literal('lastmile-proof-v1'),
  use: loggedEntry,
  request: loggedEntry.optional(),
  votes: z.array(loggedEntry),
  manifest: z.string().optional(),
});

/** An audit entry's exact text, and its c2sp.org/tlog-proof@v1. */
export type LoggedEntry = z.output<typeof loggedEntry>;
export type Proof = z.output<typeof proofSchema>;

export const PROOF_FORM: OutputForm = {
  noun: 'proof',
  maxBytes: MAX_PROOF_BYTES,
  matches: (content) => proofOrUndefined(content.toString()) !== undefined,
};

/** What follows the key use in a proof. The proofs of one release share it, and it is most of their bytes. */
type Approval = Omit<Proof, 'format' | 'use'>;

/** A proof's file is this, followed by `formatApproval`. */
export function formatUse({ format, use }: Pick<Proof, 'format' | 'use'>): Buffer {
  return Buffer.from(JSON.stringify({ format, use }, undefined, 2).slice(0, -'\n}'.length));
}

export function formatApproval({ request, votes, manifest }: Approval): Buffer {
  return Buffer.from(`,${JSON.stringify({ request, votes, manifest }, undefined, 2).slice('{'.length)}\n`);
}

/** Reads proofs in turn, and does not parse an approval again if its bytes are those of the previous proof's. */
export class ProofReader {
  #previous: { readonly approval: Approval; readonly bytes: Buffer } | undefined;

  /** Checks only the file's form. @throws CliError with exit code 2, because an unreadable file shows no tampering */
  async read(context: CliContext, file: string): Promise<Proof> {
    const content = await readFileBytes(context, file, MAX_PROOF_BYTES);
    const known = this.#withPreviousApproval(content);
    if (known !== undefined) return known;
    const proof = parseProof(decodeText(content, `\`${file}\``), file);
    const { request, votes, manifest } = proof;
    this.#previous = { approval: { request, votes, manifest }, bytes: formatApproval(proof) };
    return proof;
  }

  /** Returns a proof only if `content` is exactly its formatted text. */
  #withPreviousApproval(content: Buffer): Proof | undefined {
    if (this.#previous === undefined) return undefined;
    const { approval, bytes } = this.#previous;
    if (!content.subarray(-bytes.length).equals(bytes)) return undefined;
    const start = content.subarray(0, -bytes.length);
    const own = proofOrUndefined(`${start},"votes":[]}`);
    if (own === undefined || !formatUse(own).equals(start)) return undefined;
    return { ...own, ...approval };
  }
}

function proofOrUndefined(text: string): Proof | undefined {
  try {
    return parseProof(text, '');
  } catch (error) {
    if (error instanceof CliError) return undefined;
    throw error;
  }
}

function parseProof(text: string, file: string): Proof {
  const exceeded = exceededJsonLimit(text, PROOF_LIMITS);
  if (exceeded !== undefined) throw notAProof(file, `it ${exceeded}`);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw notAProof(file, withJsonMistake('it is not valid JSON', text));
  }
  const parsed = proofSchema.safeParse(value);
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  const place = formatPath((issue?.path ?? []).filter((step) => typeof step !== 'symbol'));
  throw notAProof(file, `${place || 'the top level'}: ${issue?.message.slice(0, MAX_MESSAGE_LENGTH)}`);
}

function notAProof(file: string, why: string): CliError {
  return new CliError(EXIT.usage, `\`${file}\` is not a proof: ${why}`, {
    advice: 'give the unchanged file that --proof saved',
  });
}
