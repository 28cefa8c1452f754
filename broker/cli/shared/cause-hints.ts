/** The next step for each cause of an error. */

import { commandName, lastmile } from '../../base/command-hint.ts';
import type { Cause } from '../../proto/causes.ts';

const STATUS = lastmile`status`;

/** A hint must hold for every error with its cause. */
export const CAUSE_HINTS: Readonly<Record<Cause, string>> = {
  'database-unreachable': `this broker cannot reach the cluster's database: try again, or use another broker; an operator can find the cause with ${STATUS}`,
  'database-not-durable': `an operator must give the database a connected synchronous standby; ${STATUS} shows what it lacks`,
  'database-inconsistent': `an operator must reconcile the database with the brokers; ${STATUS} shows the steps`,
  'state-syncing': `this usually ends within seconds; if it persists, an operator can find the cause with ${STATUS}`,
  'state-unwritable':
    "an operator must check that the broker's state directory is writable, and that its disk has space",
  'disk-full': "an operator must free space on the broker's host: see docs/runbooks/disk-full.md",
  'replica-stale': `use another broker, or try again later; ${STATUS} shows an operator why this broker is behind`,
  'member-absent': `an operator must start the absent member, or give up its records if it is lost; ${STATUS} names it and gives the command`,
  'member-silent': `${STATUS} shows which members are running, and their versions`,
  'member-outdated': `${STATUS} shows an operator each member's version; docs/guides/upgrade.md shows how to upgrade one`,
  'member-excluded': `use another broker; this broker's operational log tells an operator why it is excluded`,
  'membership-mismatch': `${STATUS} lists the members`,
  standalone: 'connect to a member of a cluster, or set one up with docs/guides/cluster.md',
  'broker-restarting': 'try again in a few seconds, or use another broker',

  'changed-concurrently': 'another change came first: repeat the command if you still need it',
  'change-in-progress': 'wait until the earlier change has ended, and then repeat the command',
  'proposal-outdated': `make the change again, starting from the active policy: ${lastmile`policy show`} prints it`,
  'nothing-to-do': 'check the names and selectors in the command, and whether the change has already ended',
  'change-rejected': `correct the change and submit it again; ${STATUS} lists the members, and ${lastmile`policy show`} prints any quorum under \`governance\``,
  'setting-conflict': `change the request, or have an operator correct the setting; ${commandName('config check')} and ${commandName('policy check')} validate an edited file`,
  'policy-unavailable': `use another broker if there is one; an operator can check this broker's policy with ${STATUS}`,
  'policy-superseded': `an operator finds the commands with ${STATUS}`,
  'recovery-unfinished': `an operator finds the remaining steps with ${STATUS}`,
  'upgrade-refused': 'remove the obstacle, and then repeat the command: see docs/guides/upgrade.md',
  'data-at-risk':
    'first move or replace what would be stranded, or wait until it expires; accept a loss only if you no longer need what is lost',
  'clock-uncertain': `an operator can compare the clocks with ${lastmile`clock show`}`,

  'key-state': `an operator can see the state of each version with ${lastmile`keys show KEY`}`,
  'key-exhausted': `an operator must run ${lastmile`keys rotate KEY --reason '…'`}`,
  'data-key-exposed': `replace the data key; after a theft, ${lastmile`keys outstanding KEY@VERSION`} shows an operator the steps before and after that`,
  'key-pool': `sign only with a version that this workload has claimed; an operator can see the pool with ${commandName('keys pool list')}, and add keys with ${commandName('keys pool fill')}`,
  'rotation-waiting': `${lastmile`keys rotation show KEY`} shows an operator what the rotation waits for`,
  'object-unsuitable': `an operator can list the token's objects with ${commandName('inventory')}; docs/guides/import-keys.md says which objects Lastmile accepts`,
  'token-state': `${lastmile`tokens list`} shows the state of each token`,
  'token-unsupported': `use another algorithm, or a key on another token; an operator can test what a token supports with ${commandName('doctor')}`,
  'token-overloaded': 'try again; if this persists, the tokens are too slow or too few for the load',
  'token-refused': "if this persists, an operator must check the key's permissions and the quotas on the HSM",
  'key-served-elsewhere':
    "try again at another member: give a Lastmile client all members' addresses, and a stock gRPC client that of a load balancer",
  'method-not-served':
    'check that the address belongs to the correct listener, and that the broker has this feature',
  'tenant-quota': 'send fewer requests, and try again later',

  'entries-pruned': 'an auditor may have them in an archive: see docs/guides/audit-retention.md',
  'sink-behind': `key use resumes when the sink has caught up; ${STATUS} shows an operator which sink is behind, and why`,

  frozen: `an operator can see who froze it, and why, with ${lastmile`freezes`}`,
  'credential-frozen': `the freeze covers this key or credential, not the whole workload: ask for a credential for a new key; an operator can see the reason with ${lastmile`freezes`}`,
  'cut-off': `replace the key and its certificate or token. With the bootstrap CA, an operator runs ${lastmile`ca renew NAME --new-key`} on the broker's host`,
  'certificate-status': `replace a revoked certificate, or log in again; if its status is unknown, an operator can find the cause with ${STATUS}`,
  'renewal-ended': 'see docs/guides/renew-automatically.md#start-again',
  'renewal-forked': `your security team finds the next steps with ${lastmile`findings list`}`,
  'role-scoped': 'ask someone whose role has no scope to run this command',
  'approval-terms': `compare the request or vote with the rule's \`quorum\`, which an operator can read with ${lastmile`policy show`}: see docs/guides/approvals.md`,
  'request-id-reused': 'use a new request ID for each new request',
  'records-locked':
    'an operator must raise `decryptionEpoch`, which gives every record new attempts: see docs/guides/passcode-recovery.md#after-a-restore',

  'pem-malformed': 'correct the file or the PEM text that the message names; nothing was sent to the broker',
  'pem-without-line-breaks':
    "restore the line breaks: write each as `\\n` in JSON, and put a shell variable in double quotes; or give a file's path instead",
  'key-mismatch': 'use the certificate and the private key that were issued together',
};
