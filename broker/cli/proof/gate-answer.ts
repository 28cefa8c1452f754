/** Reports a gate's verdicts as text, as JSON and as an exit code. */

import { approvalDocument, approvalId, describeRequester } from '../../approvals/request/approval-request.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import {
  isPassed,
  isRefused,
  type Passed,
  type Refused,
  type Verdict,
} from '../../evidence/proof/file-verdict.ts';
import type { ApprovedFile } from '../../evidence/proof/gate.ts';
import { publicKeySha256 } from '../../evidence/proof/trust-file.ts';
import type { Answer } from '../runner/answer.ts';
import { fields, printable } from '../shared/output.ts';

type Result = ReturnType<typeof resultOf>;
type Fields = Parameters<typeof fields>[0];

const MAX_SHOWN_PROBLEMS = 20;
const ADVICE =
  'do not deploy it; if keys or rules have changed, the trust file needs those that applied at the signing, including earlier signing keys and log keys';

/** `digest` is set if the gate checked a digest in place of the file. */
export function answerForOne(key: string, verdict: Verdict, digest?: string): Answer {
  const json = { ...jsonOf(key, verdict), digest };
  if (isRefused(verdict)) return refusal(json, `${verdict.name} is refused: ${verdict.problem}`);
  const result = resultOf(verdict.approved);
  const content: Fields = [
    ['approved', verdict.name],
    ['sha-256', result.sha256],
    ['listed as', result.listedAs],
  ];
  return { json, text: () => fields([...content, ...approvalFields(result)]) };
}

/**
 * One refusal refuses all. `sidecars` were named, but read as the signatures and proofs of other files.
 * `release` is the directory, if the files were checked as a whole release.
 */
export function answerForMany(
  key: string,
  verdicts: readonly Verdict[],
  sidecars: readonly string[],
  release?: string,
): Answer {
  const files = verdicts.map((verdict) => ({ file: verdict.name, ...jsonOf(key, verdict) }));
  const count = files.length === 1 ? '1 file' : `${files.length} files`;
  const refused = verdicts.filter(isRefused);
  if (refused.length > 0) {
    const problem =
      release === undefined
        ? `the gate refuses ${refused.length} of ${count}`
        : `the release in ${release} is refused`;
    return refusal({ key, valid: false, release, problem, files }, `${problem}:\n${problemLines(refused)}`);
  }
  const conclusion =
    release === undefined
      ? `${count}, each on its own; --release also checks that none is missing or added`
      : `the whole release in ${release} (${count})`;
  return {
    json: { key, valid: true, release, files, ...(sidecars.length > 0 && { sidecars }) },
    text: () => describeMany(conclusion, verdicts.filter(isPassed)) + sidecars.map(sidecarLine).join(''),
  };
}

function sidecarLine(name: string): string {
  return `read as a signature or proof: ${printable(name)}\n`;
}

function refusal(json: object, message: string): Answer {
  return {
    json,
    text: () => '',
    verdict() {
      throw new CliError(EXIT.unverified, message, { advice: ADVICE });
    },
  };
}

function problemLines(refused: readonly Refused[]): string {
  const lines = refused
    .slice(0, MAX_SHOWN_PROBLEMS)
    .map(({ name, problem }) => printable(`  ${name}: ${problem}`));
  if (refused.length > lines.length) {
    lines.push(`  and ${refused.length - lines.length} more; --json lists them`);
  }
  return lines.join('\n');
}

function jsonOf(key: string, verdict: Verdict): object {
  return isPassed(verdict) ? resultOf(verdict.approved) : { key, valid: false, problem: verdict.problem };
}

function resultOf({ request, file, names, votes, use }: ApprovedFile) {
  const { key, operation, algorithm, requester, onBehalfOf, rule, bound = {} } = request;
  return {
    key,
    valid: true,
    sha256: file.sha256?.toString('hex'),
    listedAs: names,
    approval: approvalId(approvalDocument(request)),
    approvers: votes.map(({ approver, method, seat }) => ({ approver, method, seat })),
    operation,
    algorithm,
    publicKeySha256: publicKeySha256(file.signer),
    requester,
    ...(onBehalfOf && { onBehalfOf }),
    rule,
    bound,
    log: { origin: use.origin, leafIndex: use.leafIndex, time: String(use.entry['time']) },
  };
}

/** Describes each approval once, with the audit entry of its first file, and lists its files below it. */
function describeMany(conclusion: string, passed: readonly Passed[]): string {
  const sections = new Map<string, string[]>();
  for (const { name, approved } of passed) {
    const result = resultOf(approved);
    const heading: Fields = sections.size === 0 ? [['approved', conclusion]] : [];
    const lines = sections.getOrInsertComputed(JSON.stringify([approved.request, result.approvers]), () => [
      fields([...heading, ...approvalFields(result)]),
    ]);
    lines.push(`${result.sha256}  ${printable(name)}\n`);
  }
  return [...sections.values()].map((lines) => lines.join('')).join('\n');
}

function approvalFields(result: Result): Fields {
  const { origin, leafIndex, time } = result.log;
  const approvers = result.approvers.map(({ approver, method, seat }) =>
    seat === undefined ? `${approver} (${method})` : `${approver} for ${seat.join(' or ')} (${method})`,
  );
  return [
    ['approved by', approvers],
    ['key', result.key],
    ['operation', `${result.operation} with ${result.algorithm}`],
    ['requester', describeRequester(result)],
    ['bound to', Object.entries(result.bound).map(([claim, value]) => `${claim} = ${value}`)],
    ['approval', `${result.approval}, under the rule ${result.rule}`],
    ['logged', `${time} as ${leafIndex}@${origin} (only the log key vouches for this line)`],
  ];
}
