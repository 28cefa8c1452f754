/** Reads the proof of a signature, which docs/reference/approval-format.md describes. */

import { z } from 'zod';
import { MAX_APPROVERS } from '../../../policy/schema/quorum-schema.ts';
import { formatPath } from '../../../policy/source/source.ts';
import { exceededEntryLimit, exceededJsonLimit } from '../../audit/tlog/json-limits.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { withJsonMistake } from '../../common/text/pasted.ts';
import type { OutputForm } from '../input/derived-output.ts';
import { readTextFile } from '../input/files.ts';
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
  matches(content) {
    try {
      parseProof(content.toString(), '');
      return true;
    } catch (error) {
      if (error instanceof CliError) return false;
      throw error;
    }
  },
};

/** Checks only the file's form. @throws CliError with exit code 2, because an unreadable file shows no tampering */
export async function readProof(context: CliContext, file: string): Promise<Proof> {
  return parseProof(await readTextFile(context, file, MAX_PROOF_BYTES), file);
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
