/** Lists the alarms about the broker's host, its files and its audit log. */

import type { AlarmKinds } from './kind.ts';

export const HOST_ALARMS = {
  'alarm-check-failed': {
    severity: 'warning',
    about: 'groups of alarms',
    cause: 'A check failed or did not finish in time, so its alarms may be missing or outdated.',
    ends: 'The check succeeds again, usually once its disk responds.',
  },
  'log-unwritable': {
    severity: 'critical',
    cause: 'The audit log cannot be written, so key use is stopped. Or its writes repeatedly take seconds.',
    ends: 'Repair the disk or free some space. After slow writes, it lasts up to 30 seconds longer.',
  },
  'log-inconsistent': {
    severity: 'critical',
    cause: 'The audit log was changed under the broker, or a witness reports a fork, so key use is stopped.',
    ends: 'Restore a complete copy of the log, and restart the broker.',
    isCompromise: true,
  },
  'checkpoint-unwritable': {
    severity: 'critical',
    cause: 'Audit entries are durable, but their tiles or their checkpoint cannot be written.',
    ends: 'Repair the disk or free some space.',
  },
  'retention-failed': {
    severity: 'warning',
    cause: 'Old audit entries could not be moved to the archive.',
    ends: 'Repair the archive. The broker retries every ten minutes, and at `config reload`.',
  },
  'retention-held': {
    severity: 'warning',
    cause:
      'A sink, an open approval, reconciliation or the state still needs entries that are due for the archive.',
    ends: 'It ends within seconds after the entries are no longer needed.',
  },
  'retention-awaits-checkpoint': {
    severity: 'warning',
    cause: 'Old audit entries cannot be pruned, because the log is not signed.',
    ends: 'It ends within seconds of the next signed checkpoint.',
  },
  'retention-misdated-entry': {
    severity: 'warning',
    cause: 'An entry that is dated in the future keeps all later entries from being archived.',
    ends: 'It ends when the clock reaches that date.',
  },
  'log-not-witnessed': {
    severity: 'warning',
    cause: 'No witness is configured, so the holder of the log key could rewrite the audit log.',
    ends: 'Configure a witness, or accept the risk.',
    isAcceptable: true,
  },
  'witness-failing': {
    severity: 'warning',
    about: 'witnesses',
    cause: 'A configured witness does not cosign.',
    ends: 'Restore access to the witness, or register the log with it.',
  },
  'witness-conflict': {
    severity: 'critical',
    about: 'witnesses',
    cause: 'A witness says that the audit log was rolled back or forked.',
    ends: 'It ends when the witness cosigns again or leaves the witness policy.',
    isCompromise: true,
  },
  'witness-lacks-next-key': {
    severity: 'warning',
    about: 'witnesses',
    cause: 'A witness will reject the audit log once its key has rotated.',
    ends: 'Register the next log key with the witness.',
  },
  'witness-quorum-missing': {
    severity: 'warning',
    cause: 'Witnesses are configured, but too few of them have cosigned the latest checkpoint.',
    ends: 'It ends when a quorum cosigns.',
  },
  'disk-almost-full': {
    severity: 'critical',
    about: 'directories',
    cause: 'The disk of the audit log or the state has less than 256 MiB or 1,024 inodes free.',
    ends: 'Free some space or inodes, or grow the volume.',
  },
  'disk-unmeasurable': {
    severity: 'warning',
    about: 'directories',
    cause: 'The free space of the audit log or the state cannot be read.',
    ends: 'Mount or repair the volume.',
  },
  'backup-old': {
    severity: 'warning',
    cause: 'A production broker that is over two days old has no backup from the last two days.',
    ends: 'Run `backup create`, or accept the risk if you back up by other means.',
    isAcceptable: true,
  },
  'path-read-only': {
    severity: 'warning',
    about: 'directories',
    cause: 'A configured directory is on a mount that is read-only for the broker.',
    ends: 'Make it writable in the unit or container, and restart the broker.',
  },
  'path-hidden': {
    severity: 'warning',
    about: 'directories',
    cause: 'A configured directory is missing, or the systemd unit hides it.',
    ends: 'Configure a directory under /var/lib/lastmile.',
  },
  'metrics-file-denied': {
    severity: 'warning',
    about: 'directories',
    cause: 'The user of a broker without root cannot write the metrics file.',
    ends: 'Grant access to the directory, or scrape `listen.metrics` instead.',
  },
  'module-file-changed': {
    severity: 'warning',
    about: 'tokens',
    cause: 'A module or its configuration has changed since the token worker read it.',
    ends: 'Run `tokens swap-module`.',
  },
  'configuration-rejected': {
    severity: 'warning',
    cause: 'The broker rejected a change to lastmile.yaml, and uses the previous version.',
    ends: 'Fix or undo the change, or restart the broker if the change needs that.',
  },
  'configuration-not-applied': {
    severity: 'warning',
    cause: 'The witness policy has changed, or a token went back to its previous settings.',
    ends: 'Run `config reload`.',
  },
  'tls-file-rejected': {
    severity: 'warning',
    about: 'settings',
    cause: 'The broker rejected a changed certificate, key or trust bundle, and uses the previous version.',
    ends: 'Install a valid file.',
  },
  'trust-material-skipped': {
    severity: 'warning',
    about: 'settings',
    cause: 'A PEM block or a key of a certificate file, trust bundle or JWK Set is not used.',
    ends: 'Repair or remove it.',
  },
  'trust-source-failing': {
    severity: 'warning',
    about: 'settings',
    cause: 'A bundle endpoint or the Workload API fails, so its last valid response stays active.',
    ends: 'It ends with the next valid response.',
  },
  'trust-bundle-empty': {
    severity: 'critical',
    about: 'trust domains',
    cause: 'No authority of an accepted trust domain is known, so its SVIDs are refused.',
    ends: 'Supply its bundle, or remove the trust domain.',
  },
  'people-ca-overlaps': {
    severity: 'critical',
    about: 'trust domains',
    cause: 'A key of `people_ca` is in a trust bundle, or chains to one.',
    ends: 'Give `people_ca` its own key, with a self-signed certificate.',
    isCompromise: true,
  },
  'tls-certificate-renewable': {
    severity: 'info',
    about: 'settings',
    cause:
      'A certificate of a listener or a trust root is in the last third of its lifetime, when routine renewal replaces it.',
    ends: 'Replace it.',
  },
  'tls-certificate-expiring': {
    severity: 'warning',
    about: 'settings',
    cause:
      'A certificate of a listener or a long-lived trust root has less than a quarter of its lifetime left.',
    ends: 'Replace it.',
  },
  'tls-certificate-about-to-expire': {
    severity: 'critical',
    about: 'settings',
    cause:
      'A certificate of a listener or a long-lived trust root has less than a tenth of its lifetime left.',
    ends: 'Replace it.',
  },
  'tls-certificate-expired': {
    severity: 'critical',
    about: 'settings',
    cause: 'A certificate of a listener or a trust root has expired.',
    ends: 'Replace it.',
  },
  'tls-certificate-not-yet-valid': {
    severity: 'warning',
    about: 'settings',
    cause: 'A certificate of a listener or a trust root is not valid yet.',
    ends: 'Correct the clock, or wait until it is valid.',
  },
  'jwks-unusable': {
    severity: 'critical',
    about: 'settings',
    cause: 'The broker has no key of a JWT issuer, and refuses its JWTs.',
    ends: 'Make its JWK Set available.',
  },
  'jwks-stale': {
    severity: 'warning',
    about: 'settings',
    cause: 'The JWK Set of an issuer cannot be loaded, so cached keys are in use.',
    ends: 'Make its JWK Set available.',
  },
  'jwt-svid-keys-missing': {
    severity: 'critical',
    cause: '`attestation.jwt_svid` is on, but no trust bundle has JWT keys.',
    ends: 'Use a SPIFFE bundle instead of PEM, or turn the setting off.',
  },
  'evidence-source-unusable': {
    severity: 'critical',
    about: 'settings',
    cause: 'A source of hardware evidence or statements has no valid files, so its evidence is refused.',
    ends: 'Install valid files.',
  },
  'evidence-files-rejected': {
    severity: 'warning',
    about: 'settings',
    cause: 'The broker rejected changed files of a source of evidence, and uses the previous ones.',
    ends: 'Install valid files.',
  },
  'installed-build-differs': {
    severity: 'warning',
    cause: 'A restart would run another build than the running one, or none.',
    ends: 'Run `upgrade`, or install the running build again.',
  },
  'installed-node-differs': {
    severity: 'warning',
    cause: 'Another Node is installed, which a live upgrade does not apply.',
    ends: 'Restart the broker.',
  },
  'sandbox-socket-visible': {
    severity: 'warning',
    cause: 'systemd has recreated its control socket, which the unit no longer hides.',
    ends: 'Restart the broker.',
  },
  'development-instance': {
    severity: 'info',
    cause: 'The broker runs with `profile: development`.',
    ends: 'Create a production instance for real keys.',
  },
  'shared-user': {
    severity: 'warning',
    cause: 'The processes of the broker share one user.',
    ends: 'Start the broker as root with `isolation.mode: users`, or accept the risk.',
    isAcceptable: true,
  },
  'acceptance-unused': {
    severity: 'warning',
    about: 'configuration keys',
    cause: 'An entry of `accepted_risks` covers nothing, so it would hide that risk if it arose later.',
    ends: 'Delete the entry, and reload.',
  },
  'broker-stopping': {
    severity: 'critical',
    cause: 'The broker is draining or shutting down.',
    ends: 'Start it again after it has exited.',
  },
  'broker-certificate-invalid': {
    severity: 'critical',
    cause:
      'Clients reject the certificate of the broker: its chain is outside its validity period, or does not verify against the trust bundle.',
    ends: 'Correct the clock, install the certificate with its intermediates, or add its root to the bundle.',
  },
  'no-valid-trust-root': {
    severity: 'critical',
    cause: 'No client can connect, because every trust root is outside its validity period.',
    ends: 'Correct the clock, or add a current root.',
  },
  'gateways-down': {
    severity: 'critical',
    about: 'processes',
    cause:
      'No workload gateway is listening, a gateway has no room for new connections, or the broker has run out of file descriptors.',
    ends: 'The broker restarts gateways. If they keep exiting, remove the cause that the operational log names. A shortage ends when you raise its limit, or 30 seconds after there is room again.',
  },
  'no-token-serves': {
    severity: 'critical',
    about: 'tokens',
    cause: 'Every token is unavailable, drained or frozen, so no key can be used.',
    ends: 'Return one token to service.',
  },
} as const satisfies AlarmKinds;
