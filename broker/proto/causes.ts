/**
 * The closed list of causes, which narrow an error's reason and travel in `ErrorInfo.metadata.cause`. Any caller may
 * see one, so a cause is a fixed code, and never tells an unknown key from a forbidden one.
 */

/** The meaning of each cause, which becomes its row in docs/reference/errors.md. Never rename a released code. */
export const CAUSES = {
  // The cluster and the broker's state.
  'database-unreachable': "The broker cannot reach a writable server of the cluster's database.",
  'database-not-durable': 'The database has no connected synchronous standby, or could lose a commit.',
  'database-inconsistent': "The database's history differs from the broker's, or may lack records.",
  'state-syncing': 'The broker has not yet confirmed or applied a recent change of the cluster state.',
  'state-unwritable': 'The broker cannot write to its own state directory.',
  'disk-full': "A disk of the broker's host is full.",
  'replica-stale': "The broker's replica of the cluster state is too old for this request.",
  'member-absent': 'The request waits for a member that may hold records which the database lost.',
  'member-silent': 'Another member has not given an answer that the request needs.',
  'member-outdated': 'A member has not announced support for a feature that the request needs.',
  'member-excluded': 'This broker may no longer act as a member of its cluster.',
  'membership-mismatch': "The change does not fit the cluster's members or their recorded logs.",
  standalone: 'The request needs a cluster, and this broker is standalone.',
  'broker-restarting': 'The broker is starting, stopping or being replaced.',

  // Administrative changes.
  'changed-concurrently': 'Another change overtook this request.',
  'change-in-progress': 'An earlier change has to end first.',
  'proposal-outdated': 'The active policy is no longer the one that the change was made from.',
  'nothing-to-do': 'The request selects nothing, or what it would continue or end is not under way.',
  'change-rejected': "The cluster's review found the change invalid or not authorised.",
  'setting-conflict': 'The configuration or the policy is invalid, or rules out this change.',
  'policy-unavailable': 'The broker has no readable copy of the policy that the request needs.',
  'policy-superseded': 'A recovered broker waits for an operator to choose its policy.',
  'recovery-unfinished': 'The broker lost data, and an operator has yet to finish its recovery.',
  'upgrade-refused': 'The upgrade, rollback or drain did not proceed, and the running broker still serves.',
  'data-at-risk':
    'The change could strand data, keys or credentials, and the request does not accept that exact loss.',
  'clock-uncertain': 'The broker does not trust its clock.',

  // Keys and tokens.
  'key-state': "The state of the key's versions does not allow this.",
  'key-exhausted': 'The key version may encrypt no more data.',
  'data-key-exposed':
    'A rewrap would keep a data key that a thief may know, or move one from RSA to AES without its label.',
  'key-pool': 'The pool has no unused key, or the workload does not hold the claim that the request needs.',
  'rotation-waiting': 'The rotation waits for clients, a confirmation or an approval.',
  'object-unsuitable':
    "The token's object is not the expected key, is ambiguous, or has unsuitable attributes.",
  'token-state': 'The state or identity of a token does not allow this change.',
  'token-unsupported': 'The token lacks the mechanism or the feature.',
  'token-overloaded': 'More work waits for the token than its sessions can handle.',
  'token-refused': 'The token itself refused the request, because of its permissions or a quota.',
  'key-served-elsewhere': "This member's tokens cannot serve the request now, and another member's can.",
  'method-not-served': 'The listener does not serve this method.',
  'tenant-quota': 'The tenant has used its share of calls, changes or sessions.',

  // The audit log.
  'entries-pruned': 'The request needs audit data that retention has pruned.',
  'sink-behind': 'A mandatory sink of the audit log is behind.',

  // The caller.
  frozen: 'A freeze covers the caller, or the key or token that the request needs.',
  'credential-frozen': "A freeze covers the caller's key or credential, but not its workload.",
  'cut-off':
    "The credential is not newer than its workload's cut-off, which an operator set after an incident, or by removing the workload.",
  'certificate-status': 'A certificate in the chain or its origin is revoked, or its status is unknown.',
  'renewal-ended': "The certificate's line of renewals has ended.",
  'renewal-forked': 'Another key has already renewed this certificate.',
  'role-scoped': "The caller's role has a scope, and the request goes beyond it.",
  'approval-terms': "The request or vote does not meet the terms of the rule's approval.",
  'request-id-reused': 'The request ID belongs to another request or run.',
  'records-locked': "The key's guess counters were lost or are full.",

  // Reported by the TypeScript SDK and the CLI, before anything is sent.
  'pem-malformed': "The client's certificate, key or trust bundle is not usable PEM.",
  'pem-without-line-breaks': 'PEM text has lost its line breaks.',
  'key-mismatch': "The client's private key does not belong to its certificate.",
} as const;

export type Cause = keyof typeof CAUSES;

/** Returns undefined if the error has no cause, or one from a later release. */
export function causeOf(error: { readonly metadata: Readonly<Record<string, string>> }): Cause | undefined {
  const code = error.metadata['cause'];
  return code !== undefined && Object.hasOwn(CAUSES, code) ? (code as Cause) : undefined;
}
