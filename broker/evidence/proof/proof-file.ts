/** Formats and parses the proof of a signature, which docs/reference/approval-format.md describes. */

import { z } from 'zod';
import { MAX_APPROVERS } from '../../../policy/schema/quorum-schema.ts';
import { formatPath } from '../../../policy/source/source.ts';
import { exceededEntryLimit, exceededJsonLimit } from '../../audit/tlog/json-limits.ts';
import { withJsonMistake } from '../../base/pasted.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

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

/** What follows the key use in a proof. The proofs of one release share it, and it is most of their bytes. */
export type Approval = Omit<Proof, 'format' | 'use'>;

/** A proof's file is this, followed by `formatApproval`. */
export function formatUse({ format, use }: Pick<Proof, 'format' | 'use'>): Buffer {
  return Buffer.from(JSON.stringify({ format, use }, undefined, 2).slice(0, -'\n}'.length));
}

export function formatApproval({ request, votes, manifest }: Approval): Buffer {
  return Buffer.from(`,${JSON.stringify({ request, votes, manifest }, undefined, 2).slice('{'.length)}\n`);
}

export function parseProof(text: string, file: string): Proof {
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
