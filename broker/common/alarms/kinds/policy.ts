/** Lists the alarms about the policy, budgets and approvals. */

import type { AlarmKinds } from './kind.ts';

export const POLICY_ALARMS = {
  'policy-file-invalid': {
    severity: 'warning',
    about: 'files',
    cause: 'The policy file is invalid or unreadable, so the previous policy stays active.',
    ends: 'Correct the file, or put the active policy back.',
  },
  'policy-file-needs-approval': {
    severity: 'warning',
    about: 'files',
    cause: 'The policy file has changed, but `governance` requires approval.',
    ends: 'Propose and activate the file, or put the active policy back.',
  },
  'policy-file-differs-from-cluster': {
    severity: 'warning',
    about: 'files',
    cause: "A member's policy file differs from the cluster's policy.",
    ends: 'Propose and activate the file, or put the active policy back.',
  },
  'policy-file-held': {
    severity: 'warning',
    about: 'files',
    cause: 'The policy file has a superseded policy, or an edit of one, and would undo a later change.',
    ends: 'Put the active policy into the file, or apply the file through the API.',
  },
  'policy-superseded': {
    severity: 'critical',
    about: 'policy hashes',
    cause: 'A recovery could not activate the latest policy, so a standalone broker refuses every workload.',
    ends: 'Activate one of the two policies by its hash.',
  },
  'policy-outdated': {
    severity: 'warning',
    about: 'places in the policy',
    cause:
      'The active policy has an error that an older release accepted, or its rotation windows have run out. It may allow more than it seems to.',
    ends: 'Make the edit that the alarm prints, and activate the policy.',
  },
  'policy-unchecked': {
    severity: 'warning',
    cause: 'The broker cannot check whether the keys that the policy names exist.',
    ends: 'Repair the state directory, or restart the broker.',
  },
  'rule-matches-no-key': {
    severity: 'warning',
    about: 'places in the policy',
    cause: 'An entry of the policy matches no existing key.',
    ends: 'Create the key, or correct or remove the entry.',
  },
  'rule-observing': {
    severity: 'info',
    about: 'rules',
    cause: 'A rule is in its dry run, and enforces only its constraints on content.',
    ends: 'The dry run ends at the time that the rule sets.',
  },
  'rule-observation-ended': {
    severity: 'warning',
    about: 'rules',
    cause: 'A rule is enforced because its dry run has ended, but the policy still says that it observes.',
    ends: 'Update the rule.',
  },
  'profile-issuer-not-yet-valid': {
    severity: 'critical',
    about: 'certificate profiles',
    cause: "An issuer's certificate is not valid yet.",
    ends: 'Wait, or add a certificate that is valid now.',
  },
  'profile-issuer-expiring': {
    severity: 'warning',
    about: 'certificate profiles',
    cause: "An issuer's certificate has less than a third of its usable lifetime left.",
    ends: 'Add a renewed certificate.',
  },
  'profile-issuer-about-to-expire': {
    severity: 'critical',
    about: 'certificate profiles',
    cause: "An issuer's certificate has less than a tenth of its usable lifetime left.",
    ends: 'Add a renewed certificate.',
  },
  'profile-issuer-expired': {
    severity: 'critical',
    about: 'certificate profiles',
    cause: "An issuer's certificate has expired.",
    ends: 'Add a renewed certificate, or remove that of a replaced key.',
  },
  'profile-issuer-identifiers-differ': {
    severity: 'warning',
    about: 'certificate profiles',
    cause: 'Certificates of one issuer key have different subject key identifiers.',
    ends: 'Have the parent CA keep the identifier, or remove the earlier certificate once nothing chains through it.',
  },
  'profile-issuer-key-uncertified': {
    severity: 'warning',
    about: 'certificate profiles',
    cause:
      'An issuer has a different key on each token, and some have no certificate. Or it is an ML-DSA key, and the profile lacks `mlDsaIssuer`.',
    ends: 'Add a certificate for each key, or set `mlDsaIssuer: true`.',
  },
  'budget-low': {
    severity: 'warning',
    about: 'limits',
    cause: 'A budget is nearly or fully used.',
    ends: 'Raise its `max`, remove its rule, or wait for its next period.',
  },
  'budget-count-lost': {
    severity: 'critical',
    about: 'limits',
    cause: 'A budget counts as used up because its count was lost.',
    ends: 'Raise its `epoch`, or wait for its next period.',
  },
  'budgets-unreadable': {
    severity: 'critical',
    cause: "The budgets' counters cannot be read from the state.",
    ends: 'Repair the disk, or restore the state.',
  },
  'approvals-stopped': {
    severity: 'critical',
    cause: 'The approvals in the state contradict the audit log, so requests that need a quorum are refused.',
    ends: 'Investigate, and run `approvals accept-state`.',
    isCompromise: true,
  },
  'approvals-waiting': {
    severity: 'warning',
    cause: 'An approval request has been pending for over four hours.',
    ends: 'The request is approved, rejected or withdrawn, or it expires.',
  },
  'quorum-frozen': {
    severity: 'critical',
    about: 'rules',
    cause: 'So many approvers are frozen that a rule cannot reach its quorum.',
    ends: 'Replace their keys, and unfreeze them.',
  },
  'credential-wrong-holder': {
    severity: 'critical',
    cause: "A credential or a bearer token was presented with another key than its holder's.",
    ends: 'Investigate, and restart the broker. It lasts at least an hour after the last refusal.',
    isCompromise: true,
  },
} as const satisfies AlarmKinds;
