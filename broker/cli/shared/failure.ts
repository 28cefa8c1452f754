/** Converts an error into a failed command's exit code, message and hint. */

import { commandName, lastmile } from '../../base/command-hint.ts';
import { InputFileError } from '../../base/decode.ts';
import { LastmileError, type LastmileReason } from '../../client/transport/errors.ts';
import { CliError, EXIT, type ExitCode } from '../../common/errors/cli-error.ts';
import { formatWait } from '../../common/format-span.ts';
import { explainCommand } from '../../evidence/shared/denied-request.ts';
import { causeOf } from '../../proto/causes.ts';
import { CAUSE_HINTS } from './cause-hints.ts';
import { type CliCallerType, callerTypeOf } from './connection.ts';
import { unlikeAdvice } from './layout.ts';
import { printable } from './output.ts';

interface FailureReport {
  readonly exitCode: ExitCode;
  readonly message: string;
  readonly reason?: LastmileReason;
  readonly performed?: LastmileError['performed'];
  /** True if `performed` refers to an administrative command instead of a key use. */
  readonly isOperators?: true;
  readonly approval?: string;
  readonly link?: string;
  /** The idempotency key to retry with. Set if the key may have been used. */
  readonly requestId?: string;
  /** The broker's details, such as `limit` and `retry_after`. */
  readonly metadata?: LastmileError['metadata'];
  /** A string is one line. */
  readonly advice?: string | readonly string[] | undefined;
  readonly explain?: string | undefined;
}

const EXPLAIN = `${lastmile`attest --explain`} shows the claims that were sent`;

/**
 * The hint for an error without a known cause. It must hold for every cause of its reason, and
 * assumes no knowledge of the policy or of the broker's internals.
 */
export const REASON_HINTS: Readonly<Record<LastmileReason, string | undefined>> = {
  SVID_MISSING:
    'check the paths in the client profile, or in --certificate, --private-key and --trust-bundle; with `workloadApi`, check that the agent is running and has an entry for this process',
  SVID_INVALID:
    'check that the certificate is a valid X.509-SVID: it needs exactly one URI SAN and must not be a CA; the broker has logged the rejection',
  SVID_EXPIRED: `replace the file that the profile's \`certificate\` names with a new X.509-SVID. With the bootstrap CA, an operator runs ${lastmile`ca renew NAME --new-key`} on the broker's host, and copies client/NAME.pem and client/NAME_key.pem from there to this host; in a development instance ${lastmile`init`} renews it`,
  SVID_NOT_YET_VALID: "correct this machine's clock, then try again",
  SVID_UNTRUSTED: "use an X.509-SVID from a CA in the broker's trust bundle",
  SVID_FOREIGN_TRUST_DOMAIN: "use an X.509-SVID of the broker's trust domain",
  CREDENTIAL_MISSING: 'attest first, and send the credential with each request',
  CREDENTIAL_INVALID: 'attest again',
  CREDENTIAL_EXPIRED: 'attest again, before half of its lifetime has passed',
  CREDENTIAL_REVOKED: 'attest again with fresh evidence',
  CREDENTIAL_WRONG_HOLDER: 'attest with this certificate',
  EVIDENCE_INVALID: `fix the problem that the message describes; ${EXPLAIN}`,
  EVIDENCE_UNTRUSTED: `ask the operator whether \`attestation\` in lastmile.yaml accepts this issuer and these claims; ${EXPLAIN}`,
  EVIDENCE_EXPIRED: `fetch fresh evidence, and check the clock; ${EXPLAIN}`,
  EVIDENCE_WRONG_AUDIENCE: `request evidence whose only audience is this broker; ${EXPLAIN}`,
  EVIDENCE_WRONG_HOLDER: 'send evidence that was issued to this workload',
  EVIDENCE_REPLAYED:
    'use the same `key` in every command that sends this bearer token, or fetch a new token; if you have never used this one, report it to your security team',
  EVIDENCE_CHALLENGE_INVALID: 'get a new challenge',
  EVIDENCE_UNVERIFIABLE: `try again; an operator can find the cause with ${lastmile`status`}`,
  EVIDENCE_UNAVAILABLE:
    'check `evidence` and `onBehalfOf` in the client profile, and that their sources are available',
  PROOF_MISSING: 'sign each request with that key',
  PROOF_INVALID: 'sign it with the key of the client certificate',
  PROOF_MISMATCH: 'create a proof for this exact request',
  PROOF_EXPIRED: 'create a new proof, and check the clock',
  PROOF_REPLAYED: 'create a new proof for each attempt',
  CREDENTIAL_FROZEN: `an operator can see the freeze or cut-off, and its reason, with ${lastmile`freezes`}`,
  POLICY_DENIED: `ask the security team; ${commandName('policy explain')} shows them the cause (a nonexistent key gives the same error), and ${lastmile`keys mine`} lists the keys that you may use`,
  APPROVAL_REQUIRED: 'more approvals are needed before this may run',
  RATE_LIMITED: 'unless the error gives a time, waiting does not help: ask an operator to raise the limit',
  REQUEST_INVALID: 'correct the request; `--help` has an example',
  CONFLICT: undefined,
  CIPHERTEXT_REJECTED:
    'check the key, the associated data and the encryption context, and that the file is complete',
  BUSY: `try again; if this persists, ask an operator to check ${lastmile`status`}`,
  KEY_UNUSABLE: `an operator can diagnose the key with ${lastmile`keys show KEY`}`,
  OPERATION_UNSUPPORTED:
    'shorten an input that is too long; otherwise use another algorithm, or a key on another token',
  TOKEN_UNREACHABLE: `an operator can find the unreachable token with ${lastmile`tokens list`}`,
  TOKEN_LOGIN_BLOCKED: `an operator must find the token with ${lastmile`tokens list`}, correct its stored PIN, and run ${lastmile`tokens unblock TOKEN --reason '…'`}`,
  AUDIT_UNAVAILABLE: `an operator can find the cause with ${lastmile`status`}`,
  AUDIT_INCONSISTENT:
    'the audit log is corrupt or truncated; leave its directory untouched and contact the security team',
  STATE_UNAVAILABLE: `try again later; an operator can find the cause with ${lastmile`status`}`,
  DEADLINE_EXCEEDED: 'try again with a longer --timeout',
  CANCELLED: 'repeat the request if you still need its result',
  INTERNAL: "the cause is in the broker's log",
  BROKER_UNREACHABLE: `start it with ${lastmile`serve`}, or correct --target / --control`,
  BROKER_UNTRUSTED: `do not continue until you know which server is at that address; check that --broker-id and --trust-bundle match the broker; if its certificate from the bootstrap CA has expired, run ${lastmile`ca renew`} on its host`,
  CONNECTION_LOST: `the broker may have completed the request before the connection was lost: an auditor can check with ${lastmile`audit query`}`,
  PROTOCOL_MISMATCH:
    'use the same version for client and broker, and check that the port belongs to the correct listener',
  CLIENT_CLOSED: 'create a new client, because a closed one cannot be reopened',
  VERIFICATION_FAILED:
    'reject the input; if it should be genuine, check the key, the content and its encoding',
  VERIFICATION_INCOMPLETE:
    'do not accept the input yet: repeat the request with the key version that made it',
};

/** The operator's hint for an inconsistent audit log. It is also shown when that prevents the broker from starting. */
export const INCONSISTENT_LOG_HINT = `leave the directory untouched and investigate the cause; ${commandName('audit verify --directory')} lists every problem. Restore a complete copy of the audit log, or accept its current state, which is audited: ${lastmile`audit accept --reason '…'`}`;

/** Replaces `REASON_HINTS` for operators, auditors and approvers, who use no keys and whose errors state the cause. */
const OPERATORS_ADVICE: typeof REASON_HINTS = {
  ...REASON_HINTS,
  POLICY_DENIED:
    'select your identity with --as: operators and auditors need a role in the policy, approvers must be enrolled in it, and a workload cannot be any of these',
  REQUEST_INVALID: 'fix the problem that the message describes; `--help` has an example',
  KEY_UNUSABLE: undefined,
  OPERATION_UNSUPPORTED: undefined,
  AUDIT_INCONSISTENT: INCONSISTENT_LOG_HINT,
  SVID_UNTRUSTED: `${REASON_HINTS.SVID_UNTRUSTED}; with single sign-on, run ${commandName('login')} again, or check \`people_ca\``,
  TOKEN_UNREACHABLE: `${lastmile`tokens list`} shows which token is unreachable, and why`,
};

const EARLY_TIMEOUT_HINT =
  'raising --timeout does not help, because another limit ended the request first: usually `limits.max_deadline`, which an operator can raise in lastmile.yaml';

const SIGN_AGAIN = `${lastmile`approvals approve ID`} signs in the required format`;
const ENROL = 'sign with an enrolled key, or ask for this key to be enrolled in the policy';

/** Hints for a rejected approver signature, by fault (see broker/approvals/signatures/vote-fault.ts). */
const SIGNATURE_ADVICE: Readonly<Record<string, string>> = {
  method: ENROL,
  key: ENROL,
  certificate:
    'sign with the plain private key: ssh-keygen uses a certificate (NAME-cert.pub) if it finds one beside the key, and ssh-agent may offer one',
  namespace: SIGN_AGAIN,
  document: `fetch the approval request again and sign it unchanged; ${SIGN_AGAIN}`,
  page: 'passkeys work only on the approval web pages',
};

function exitCodeOf(reason: LastmileReason): ExitCode {
  switch (reason) {
    case 'BROKER_UNREACHABLE':
    case 'CONNECTION_LOST':
    case 'DEADLINE_EXCEEDED':
      return EXIT.unreachable;
    case 'CIPHERTEXT_REJECTED':
    case 'VERIFICATION_FAILED':
      return EXIT.unverified;
    case 'VERIFICATION_INCOMPLETE':
      return EXIT.incomplete;
    default:
      return EXIT.failed;
  }
}

const commandAdvice = new WeakMap<LastmileError, string | undefined>();

/** Replaces the usual hint for an error's reason, where that would mislead the user of one command. */
export function adviseOn(error: LastmileError, advice: string | undefined): LastmileError {
  commandAdvice.set(error, advice);
  return error;
}

/** Builds the report for an expected failure. Returns undefined for any other error, which indicates a bug. */
export function failureReportOf(error: unknown): FailureReport | undefined {
  if (error instanceof CliError) {
    return {
      exitCode: error.exitCode,
      message: error.message,
      ...(error.advice === undefined
        ? {}
        : { advice: error.adviceLines.length > 1 ? error.adviceLines : error.advice }),
    };
  }
  if (error instanceof InputFileError) return { exitCode: EXIT.usage, message: error.message };
  if (!(error instanceof LastmileError)) return undefined;
  const { reason, performed, message } = error;
  const callerType = callerTypeOf(error);
  const { approval, link, request_id: requestId } = error.metadata;
  return {
    exitCode: exitCodeOf(reason),
    message,
    reason,
    performed,
    ...(callerType === 'operator' ? { isOperators: true as const } : {}),
    ...(approval === undefined ? {} : { approval }),
    ...(link === undefined ? {} : { link }),
    ...(requestId === undefined ? {} : { requestId }),
    ...(Object.keys(error.metadata).length === 0 ? {} : { metadata: error.metadata }),
    explain: callerType === 'workload' ? explainCommand(error) : undefined,
    advice: commandAdvice.get(error) ?? roleAdvice(error) ?? adviceFor(error, callerType),
  };
}

/** Returns the lines that the caller's role lacks, if the broker named them. */
function roleAdvice({ metadata }: LastmileError): string[] | undefined {
  const { role, add_methods: methods } = metadata;
  if (role === undefined || methods === undefined) return undefined;
  return [
    `ask an operator to add these lines to \`allow.methods\` of the role ${role} in the policy:`,
    ...methods.split(',').map((method) => `  - ${method}`),
  ];
}

function adviceFor({ reason, metadata }: LastmileError, callerType: CliCallerType): string | undefined {
  const { request_id: requestId, key_of: keyOf, attempts_left: attemptsLeft } = metadata;
  if (keyOf === 'log')
    return `a problem with the log key stops neither key use nor auditing: ${lastmile`status`} shows its cause and how to fix it`;
  if (attemptsLeft === '0')
    return 'this record is locked until an operator raises `decryptionEpoch` in the policy; if the attempts were not yours, tell your security team';
  // A guess is charged again even with the same request id.
  if (requestId !== undefined && reason !== 'CIPHERTEXT_REJECTED' && attemptsLeft === undefined) {
    return `repeat the command with \`--request-id ${requestId}\` so that the broker can recognise the retry and not charge it twice`;
  }
  if (metadata['approvers'] === 'too-few')
    return `retrying this job cannot help unless the policy gains an approver; approvers see the request with ${lastmile`approvals show ${metadata['approval'] ?? 'ID'}`}`;
  if (metadata['approvers'] === 'too-late') {
    return `run ${lastmile`approvals withdraw ${metadata['approval'] ?? 'ID'} --own`}, then repeat the command`;
  }
  if (metadata['waits_until'] !== undefined) {
    return 'no more votes are needed: repeat the command unchanged after the waiting period';
  }
  if (metadata['cooldown'] === 'rejected') {
    return `an approver's rejection is final, so address its reason first; to open a new request, ${advise(reason, callerType, metadata)}`;
  }
  if (metadata['policy'] === 'superseded') return CAUSE_HINTS['policy-superseded'];
  if (metadata['window'] === 'closed') {
    return 'repeat the request at a time that the rule allows; if there is none, an operator must correct the rule or the clock';
  }
  if (metadata['ended_early'] !== undefined) return EARLY_TIMEOUT_HINT;
  return SIGNATURE_ADVICE[metadata['signature_fault'] ?? ''] ?? advise(reason, callerType, metadata);
}

function advise(
  reason: LastmileReason,
  callerType: CliCallerType,
  metadata: LastmileError['metadata'],
): string | undefined {
  const { retry_after: retryAfter, clock, remedy } = metadata;
  if (retryAfter !== undefined) return `try again in ${formatWait(Number.parseFloat(retryAfter) * 1000)}`;
  if (clock === 'needs-accept' || clock === 'outvoted') return CAUSE_HINTS['clock-uncertain'];
  if (clock !== undefined) return 'try again in a minute';
  if (remedy !== undefined) return remedy;
  const cause = causeOf({ metadata });
  return cause === undefined ? reasonHint(reason, callerType, metadata) : CAUSE_HINTS[cause];
}

function reasonHint(
  reason: LastmileReason,
  callerType: CliCallerType,
  { approval, link, profile, state = 'open' }: LastmileError['metadata'],
): string | undefined {
  if (reason === 'APPROVAL_REQUIRED' && state !== 'open')
    return 'this request is closed: repeating the command asks the approvers again';
  if (reason === 'APPROVAL_REQUIRED' && approval !== undefined)
    return `approvers can review it with ${lastmile`approvals show ${approval}`}; once it is approved, repeat the identical request${link === undefined ? '' : `. Its page is ${link}`}`;
  if (reason === 'KEY_UNUSABLE' && profile !== undefined)
    return `the problem is in the certificate profile: an operator must add a valid issuer certificate for this key to the policy; ${lastmile`status`} shows when each one expires`;
  if (callerType === 'login' && /^(POLICY_DENIED|REQUEST_INVALID|EVIDENCE_|SVID_)/.test(reason))
    return "the provider accepted you, but the broker did not: ask an operator to compare your groups and the profile's `login` block with the policy, and with `attestation` in lastmile.yaml";
  if (reason === 'POLICY_DENIED' && callerType === 'operator-as-workload')
    return 'operators and auditors cannot use keys: select a workload with --as';
  return callerType === 'operator' ? OPERATORS_ADVICE[reason] : REASON_HINTS[reason];
}

const PERFORMED_TEXT: Readonly<
  Record<LastmileError['performed'], { readonly use: string; readonly command: string } | undefined>
> = {
  no: undefined,
  unknown: {
    use: 'the key may or may not have been used',
    command: `the outcome is unknown: check it with ${lastmile`audit query`}`,
  },
  yes: {
    use: 'the key was used, and the result was withheld',
    command: 'the command took effect despite this error',
  },
};

export function reportJson({ exitCode: _, isOperators: __, ...error }: FailureReport): object {
  if (error.reason === undefined && error.advice === undefined) return { error };
  // Scripts may rely on `advice` in every error that has a reason.
  return { error: { ...error, advice: [error.advice ?? ''].flat().join('\n') } };
}

/** A message may have several lines and may quote an outsider, so none of its lines may pass for the advice. */
export function formatReport(report: FailureReport): string {
  const problem = `error: ${report.reason === undefined ? '' : `${report.reason}: `}${report.message}`;
  const lines = problem.split('\n').map(unlikeAdvice);
  const done = report.performed === undefined ? undefined : PERFORMED_TEXT[report.performed];
  if (done !== undefined) lines.push(report.isOperators === true ? done.command : done.use);
  const [first, ...further] = [report.advice ?? []].flat();
  if (first !== undefined) lines.push(`next: ${first}`, ...further);
  if (report.explain !== undefined) lines.push(`  ${report.explain}`);
  return lines.map((line) => `${printable(line)}\n`).join('');
}
