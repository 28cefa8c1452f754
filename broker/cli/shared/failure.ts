/** Converts an error into a failed command's exit code, message and hint. */

import { LastmileError, type LastmileReason } from '../../client/transport/errors.ts';
import { commandName, lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT, type ExitCode } from '../../common/errors/cli-error.ts';
import { InputFileError } from '../../common/text/decode.ts';
import { type Asker, askerOf } from './connection.ts';
import { explainCommand } from './denied-request.ts';
import { printable } from './output.ts';

/** A failed command's report, which is printed as text or JSON. */
interface FailureReport {
  readonly exitCode: ExitCode;
  readonly message: string;
  readonly reason?: LastmileReason;
  readonly performed?: LastmileError['performed'];
  /** True if `performed` refers to an administrative command instead of a key use. */
  readonly isOperators?: true;
  /** The ID of the pending approval request. */
  readonly approval?: string;
  /** The idempotency key to retry with. Set if the key may have been used. */
  readonly requestId?: string;
  readonly advice?: string;
  /** The `policy explain` command for a denied key operation. */
  readonly explain?: string | undefined;
}

const EXPLAIN = `${lastmile`attest --explain`} shows the claims that were sent`;

/** The hint for each reason. Hints assume no knowledge of the policy or of the broker's internals. */
export const ADVICE: Readonly<Record<LastmileReason, string>> = {
  SVID_MISSING:
    'check the paths of the profile, or of --certificate, --private-key and --trust-bundle; with `workloadApi`, that the agent runs and has an entry for this process',
  SVID_INVALID:
    'compare the certificate with SPIFFE X509-SVID: one URI name, not a CA; the broker has the refusal in its log',
  SVID_EXPIRED: `renew the X.509-SVID; in a development instance ${lastmile`init`} renews it`,
  SVID_NOT_YET_VALID: 'set the clock of this machine, then try again',
  SVID_UNTRUSTED: 'have the X.509-SVID issued by the CA of the trust bundle that the broker has',
  SVID_FOREIGN_TRUST_DOMAIN: "use an X.509-SVID of the broker's trust domain",
  CREDENTIAL_MISSING: 'attest first, and show the credential with each request',
  CREDENTIAL_INVALID: 'attest again',
  CREDENTIAL_EXPIRED: 'attest again, before half of its lifetime has passed',
  CREDENTIAL_REVOKED: 'attest again with fresh evidence',
  CREDENTIAL_WRONG_HOLDER: 'attest with this certificate',
  EVIDENCE_INVALID: `correct what the message names; ${EXPLAIN}`,
  EVIDENCE_UNTRUSTED: `ask the operator whether \`attestation\` in lastmile.yaml admits this issuer and these claims; ${EXPLAIN}`,
  EVIDENCE_EXPIRED: `fetch fresh evidence, and check the clock; ${EXPLAIN}`,
  EVIDENCE_WRONG_AUDIENCE: `ask its issuer for the audience of this broker, and no other; ${EXPLAIN}`,
  EVIDENCE_WRONG_HOLDER: 'show evidence that was issued to this workload',
  EVIDENCE_REPLAYED:
    'use the same `key` in every command that shows this bearer token, or fetch a fresh one; if you never used it, tell your security team',
  EVIDENCE_CHALLENGE_INVALID: 'get a new challenge',
  EVIDENCE_UNVERIFIABLE: 'try again; the operator sees why in the status',
  EVIDENCE_UNAVAILABLE: 'check `evidence` and `onBehalfOf` in the profile, and that their source is there',
  PROOF_MISSING: 'sign each request with that key',
  PROOF_INVALID: 'sign it with the key of the client certificate',
  PROOF_MISMATCH: 'make a proof for this very request',
  PROOF_EXPIRED: 'make a new proof, and check the clock',
  PROOF_REPLAYED: 'make a new proof for each attempt',
  CREDENTIAL_FROZEN: `an operator has frozen it, and sees with ${lastmile`freezes`} why`,
  POLICY_DENIED: `ask the security team; ${commandName('policy explain')} tells them which rule is missing (a key that does not exist looks the same), and ${lastmile`keys mine`} tells you what you may use`,
  APPROVAL_REQUIRED: 'more approvals are needed before this may run',
  RATE_LIMITED: 'try again later, or ask for a higher limit',
  REQUEST_INVALID: 'correct the request; `--help` has an example',
  CONFLICT: 'look at what is in force, which the message says, and decide again',
  CIPHERTEXT_REJECTED: 'check the key, the associated data, and that the file is whole',
  BUSY: 'try again; if it lasts, the tokens have too few sessions for the load',
  KEY_UNUSABLE: `an operator sees with ${lastmile`keys show KEY`} what is wrong with the key`,
  OPERATION_UNSUPPORTED: 'no token of this key can do this; use another algorithm or key',
  TOKEN_UNREACHABLE: `an operator sees with ${lastmile`tokens list`} which token is away`,
  TOKEN_LOGIN_BLOCKED: `an operator sees with ${lastmile`tokens list`} which token it is, corrects the PIN where it is kept, then ${lastmile`tokens unblock TOKEN --reason '…'`}`,
  AUDIT_UNAVAILABLE: `the broker cannot write its log, or a mandatory copy of it, and uses no key until it can; an operator sees with ${lastmile`status`} why`,
  AUDIT_INCONSISTENT: 'the log is damaged or was cut; keep the directory as it is and call the security team',
  STATE_UNAVAILABLE: `this broker is out of touch with what its cluster shares: try again, or at another broker; an operator sees with ${lastmile`status`} why`,
  DEADLINE_EXCEEDED: 'try again with a longer --timeout',
  CANCELLED: 'the call was cancelled',
  INTERNAL: "the cause is in the broker's log",
  BROKER_UNREACHABLE: `start it with ${lastmile`serve`}, or correct --target / --control`,
  BROKER_UNTRUSTED:
    'do not go on before you know who answers there; compare --broker-id and --trust-bundle with the broker',
  CONNECTION_LOST: `the broker may have done it before the connection broke: ${lastmile`audit query`} tells auditors`,
  PROTOCOL_MISMATCH: 'use the same version of client and broker, and the port of the right listener',
  CLIENT_CLOSED: 'try again',
};

/** The operator's hint for an inconsistent audit log. It is also shown when that prevents the broker from starting. */
export const INCONSISTENT_LOG = `keep the directory as it is, and find out how that came about; ${commandName('audit verify --directory')} names all that is wrong. Put back a whole copy of the log, or go on with what is there, on record: ${lastmile`audit accept --reason '…'`}`;

/**
 * Hints that replace `ADVICE` for operators, auditors and approvers. They use no keys, and their errors already state
 * the cause.
 */
const OPERATORS_ADVICE: { readonly [reason in LastmileReason]?: string } = {
  POLICY_DENIED:
    'say with --as who you are: operators and auditors have a role in the policy, approvers are enrolled in it, and a workload is none of them',
  REQUEST_INVALID: 'correct what it names; `--help` has an example',
  KEY_UNUSABLE: `nothing was made or bound: mend the object as it says, or make another key with ${commandName('keys create')}`,
  OPERATION_UNSUPPORTED: `${commandName('doctor')} finds out what a token can do; name another one with --token`,
  AUDIT_INCONSISTENT: INCONSISTENT_LOG,
  TOKEN_UNREACHABLE: `${lastmile`tokens list`} shows which token is away, and why`,
};

const SIGN_AGAIN = `${lastmile`approvals approve ID`} signs as it has to be`;
const ENROL = 'sign with a key that is enrolled, or have this one enrolled in the policy';

/** Hints for a rejected approver signature, by fault (see broker/approvals/signatures/vote-fault.ts). */
const SIGNATURE_ADVICE: Readonly<Record<string, string>> = {
  method: ENROL,
  key: ENROL,
  certificate:
    'sign with the private key alone: ssh-keygen takes a certificate that lies beside it (NAME-cert.pub), and ssh-agent may offer one',
  namespace: SIGN_AGAIN,
  document: `fetch the act again and sign it unchanged; ${SIGN_AGAIN}`,
  page: "passkeys approve on the approvers' pages alone",
};

function exitCodeOf(reason: LastmileReason): ExitCode {
  switch (reason) {
    case 'BROKER_UNREACHABLE':
    case 'CONNECTION_LOST':
    case 'DEADLINE_EXCEEDED':
      return EXIT.unreachable;
    case 'CIPHERTEXT_REJECTED':
      return EXIT.unverified;
    default:
      return EXIT.failed;
  }
}

/** Builds the report for an expected failure. Returns undefined for any other error, which indicates a bug. */
export function reportOf(error: unknown): FailureReport | undefined {
  if (error instanceof CliError) {
    return {
      exitCode: error.exitCode,
      message: error.message,
      ...(error.advice === undefined ? {} : { advice: error.advice }),
    };
  }
  if (error instanceof InputFileError) return { exitCode: EXIT.usage, message: error.message };
  if (!(error instanceof LastmileError)) return undefined;
  const { reason, performed, message } = error;
  const asker = askerOf(error);
  const { retry_after: retryAfter, approval, profile, request_id: requestId, key_of: keyOf } = error.metadata;
  const ofSignature = SIGNATURE_ADVICE[error.metadata['signature_fault'] ?? ''];
  return {
    exitCode: exitCodeOf(reason),
    message,
    reason,
    performed,
    ...(asker === 'operator' ? { isOperators: true as const } : {}),
    ...(approval === undefined ? {} : { approval }),
    ...(requestId === undefined ? {} : { requestId }),
    explain: asker === 'workload' ? explainCommand(error) : undefined,
    advice:
      keyOf === 'log'
        ? `keys are used all the same, and no entry is missing: ${lastmile`status`} says what the key of the log lacks, and what to do`
        : requestId === undefined
          ? (ofSignature ?? advise(reason, asker, retryAfter, approval, profile))
          : `the same command with \`--request-id ${requestId}\` has its result, and uses up nothing twice`,
  };
}

function advise(
  reason: LastmileReason,
  asker: Asker,
  retryAfter: string | undefined,
  approval: string | undefined,
  profile: string | undefined,
): string {
  if (retryAfter !== undefined) return `try again in ${retryAfter}`;
  if (reason === 'APPROVAL_REQUIRED' && approval !== undefined)
    return `approvers see it with ${lastmile`approvals show ${approval}`}; when they have agreed, ask again for exactly this`;
  if (reason === 'KEY_UNUSABLE' && profile !== undefined)
    return `it is the certificate profile, not the key: an operator puts a certificate of the issuer that is valid and carries its key into the policy, and ${lastmile`status`} says which one ends when`;
  if (reason === 'POLICY_DENIED' && asker === 'operator-as-workload')
    return 'operators and auditors use no keys: name a workload with --as';
  return (asker === 'operator' ? OPERATORS_ADVICE[reason] : undefined) ?? ADVICE[reason];
}

const DONE: Readonly<
  Record<LastmileError['performed'], { readonly use: string; readonly command: string } | undefined>
> = {
  no: undefined,
  unknown: {
    use: 'whether the key was used is not known',
    command: `whether it was done is not known: ${lastmile`audit query`} tells how it ended`,
  },
  yes: {
    use: 'the key was used, and the result was withheld',
    command: 'it was done all the same',
  },
};

/** Returns the fields of the report that `--json` prints. */
export function reportJson({ exitCode: _, isOperators: __, ...error }: FailureReport): object {
  return { error };
}

/** Formats the report as an `error: REASON: message` line, followed by lines for the outcome and the hint. */
export function formatReport(report: FailureReport): string {
  const lines = [`error: ${report.reason === undefined ? '' : `${report.reason}: `}${report.message}`];
  const done = report.performed === undefined ? undefined : DONE[report.performed];
  if (done !== undefined) lines.push(report.isOperators === true ? done.command : done.use);
  if (report.advice !== undefined) lines.push(`next: ${report.advice}`);
  if (report.explain !== undefined) lines.push(`  ${report.explain}`);
  return lines.map((line) => `${printable(line, '\n')}\n`).join('');
}
