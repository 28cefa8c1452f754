/** Lists the alarms about clients' certificates, their renewal, and clients that are refused. */

import type { AlarmKinds } from './kind.ts';

export const RENEWAL_ALARMS = {
  'client-certificate-expiring': {
    severity: 'warning',
    about: 'SPIFFE IDs',
    cause: 'A certificate that a client connects with has less than a quarter of its lifetime left.',
    ends: 'The client connects with a new certificate, is frozen or loses its access, or an operator dismisses it.',
  },
  'client-certificate-about-to-expire': {
    severity: 'critical',
    about: 'SPIFFE IDs',
    cause:
      'A client certificate that is due, or whose renewals have stopped, has less than a tenth of its lifetime left.',
    ends: 'Its cause, `client-certificate-expiring` or `renewal-stopped`, ends.',
  },
  'client-certificate-expired': {
    severity: 'critical',
    about: 'SPIFFE IDs',
    cause: 'The certificate that a client last connected with has expired.',
    ends: 'The client connects with a new certificate, is frozen or loses its access, or an operator dismisses it.',
  },
  'renewal-ca-missing': {
    severity: 'warning',
    about: 'keys',
    cause: '`renewal.workloads` lists a workload, but the key of the renewal CA does not exist.',
    ends: 'Create the key.',
  },
  'renewal-stopped': {
    severity: 'warning',
    about: 'workloads, and the first keys of their lines',
    cause: 'A host has not renewed its certificate for 60% of `renewal.lifetime`.',
    ends: 'The host renews, or its line is replaced, frozen or dismissed.',
  },
  'renewal-expired': {
    severity: 'critical',
    about: 'workloads, and the first keys of their lines',
    cause: 'A host stopped renewing, and its certificate has expired.',
    ends: 'Its line is replaced, frozen or dismissed.',
  },
  'workloads-refused': {
    severity: 'critical',
    about: 'SPIFFE IDs, at most 16',
    cause:
      'Workloads that this broker recently served are refused at the TLS handshake or the login, or the broker or its tokens fail most requests of the usual callers.',
    ends: 'They are served again, are frozen or lose their rules, or the refusals stop. A restart forgets who is locked out.',
    hasOwnSteps: true,
  },
} as const satisfies AlarmKinds;
