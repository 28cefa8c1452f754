/** Implements `lastmile verify --trust`: reads the gate's files, and reports what the proof shows. */

import { hash } from 'node:crypto';
import { approvalDocument, approvalId, describeRequester } from '../../approvals/request/approval-request.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { inputName, openInput, readFileBytes } from '../input/files.ts';
import type { Answer } from '../runner/answer.ts';
import type { CliContext } from '../shared/context.ts';
import { fields } from '../shared/output.ts';
import { type ApprovedFile, checkRelease, GateRefusal } from './gate.ts';
import { readProof } from './proof-file.ts';
import { MAX_TRUST_BYTES, parseTrust } from './trust-file.ts';

interface GateInput {
  readonly key: string;
  readonly file: string | undefined;
  readonly signature: Uint8Array;
  readonly proofFile: string;
  readonly trustFile: string;
  /** `NAME=VALUE` pairs. */
  readonly claims: readonly string[];
}

/** The verdict is exit code 4 if the gate refuses. @throws CliError with exit code 2 if an input is unreadable */
export async function verifyOffline(context: CliContext, input: GateInput): Promise<Answer> {
  const { key, signature, trustFile } = input;
  const claims = input.claims.map(parseClaim);
  const trust = parseTrust(await readFileBytes(context, trustFile, MAX_TRUST_BYTES), trustFile);
  if (trust.key !== key) {
    throw new CliError(
      EXIT.usage,
      `\`${trustFile}\` is the trust file of \`${trust.key}\`, not of \`${key}\``,
    );
  }
  const proof = await readProof(context, input.proofFile);
  const file = openInput(context, input.file);
  try {
    const result = resultOf(await checkRelease({ file, signature, proof, claims }, trust));
    return { json: result, text: () => describe(result, inputName(input.file)) };
  } catch (cause) {
    if (!(cause instanceof GateRefusal)) throw cause;
    return {
      json: { key, valid: false, problem: cause.message },
      text: () => '',
      verdict() {
        throw new CliError(EXIT.unverified, `${inputName(input.file)} is refused: ${cause.message}`, {
          advice:
            'do not deploy it; if keys or rules have changed, write the trust file again from the reviewed policy',
          cause,
        });
      },
    };
  }
}

function parseClaim(text: string): [string, string] {
  const at = text.indexOf('=');
  if (at < 1) throw new CliError(EXIT.usage, `--claim takes NAME=VALUE, not \`${text}\``);
  return [text.slice(0, at), text.slice(at + 1)];
}

function resultOf({ request, file, names, votes, use }: ApprovedFile) {
  const { key, operation, algorithm, requester, onBehalfOf, rule, bound = {} } = request;
  return {
    key,
    valid: true,
    sha256: file.sha256.toString('hex'),
    listedAs: names,
    approval: approvalId(approvalDocument(request)),
    approvers: votes.map(({ approver, method, seat }) => ({ approver, method, seat })),
    operation,
    algorithm,
    publicKeySha256: hash('sha256', file.signer.export({ format: 'der', type: 'spki' })),
    requester,
    ...(onBehalfOf && { onBehalfOf }),
    rule,
    bound,
    log: { origin: use.origin, leafIndex: use.leafIndex, time: String(use.entry['time']) },
  };
}

function describe(result: ReturnType<typeof resultOf>, name: string): string {
  const { origin, leafIndex, time } = result.log;
  const approvers = result.approvers.map(({ approver, method, seat }) =>
    seat === undefined ? `${approver} (${method})` : `${approver} for ${seat.join(' or ')} (${method})`,
  );
  return fields([
    ['approved', name],
    ['sha-256', result.sha256],
    ['listed as', result.listedAs],
    ['approved by', approvers],
    ['key', result.key],
    ['operation', `${result.operation} with ${result.algorithm}`],
    ['requester', describeRequester(result)],
    ['bound to', Object.entries(result.bound).map(([claim, value]) => `${claim} = ${value}`)],
    ['approval', `${result.approval}, under the rule ${result.rule}`],
    ['logged', `${time} as ${leafIndex}@${origin} (only the log key vouches for this line)`],
  ]);
}
