/** Builds the alarms about certificate files, trust bundles and issuers' keys. Each `key` is one of lastmile.yaml. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import type { IdentityError } from '../../identity/identity.ts';
import type { JwksCache } from '../../identity/oidc/jwks-cache.ts';

const RELOAD: Step = { command: lastmileLine`config reload` };
export const REPLACE_FILE =
  'docs/guides/rotate-credentials.md#tls-certificates-trust-bundles-and-webhook-secrets';

export function rejectedFileAlarm(key: string, refusal: string): Alarm {
  return alarm('tls-file-rejected', {
    about: [key],
    summary: `${key}: the file was rejected, and the previous version stays active: ${refusal}`,
    remedy: [{ page: REPLACE_FILE, note: 'install a valid file, or put the previous one back' }, RELOAD],
  });
}

export function unverifiedChainAlarm(key: string, trustDomain: string, fault: IdentityError): Alarm {
  const isAboutDates = fault.reason === 'SVID_EXPIRED' || fault.reason === 'SVID_NOT_YET_VALID';
  return alarm('broker-certificate-invalid', {
    summary: `${key}: clients that use the trust bundle of ${trustDomain} reject the broker's certificate: ${fault.message}`,
    remedy: [
      {
        page: REPLACE_FILE,
        note: 'install the certificate with its intermediates, or add its root to the bundle',
      },
    ],
    follows: [isAboutDates ? SUSPECTS.rootInvalid : SUSPECTS.bundleEmpty(trustDomain)],
  });
}

export function skippedAlarm(key: string, why: string): Alarm {
  return alarm('trust-material-skipped', {
    about: [key],
    summary: `${key}: ${why}`,
    remedy: [
      { setting: key, note: 'repair or remove that block or key in the source that this names' },
      RELOAD,
    ],
  });
}

/** `problem` starts with the key. */
export function failingSourceAlarm({ key, problem }: { key: string; problem: string }): Alarm {
  return alarm('trust-source-failing', {
    about: [key],
    summary: `${problem} (its last valid response stays active)`,
    remedy: [{ setting: key, note: 'repair the service that this names, or correct its address' }, RELOAD],
  });
}

export function emptyBundleAlarm(key: string, trustDomain: string): Alarm {
  return alarm('trust-bundle-empty', {
    about: [trustDomain],
    summary: `${key}: no authority of ${trustDomain} is known: all its SVIDs are refused`,
    remedy: [
      {
        setting: key,
        note: `make this source supply the bundle of ${trustDomain}, or remove the trust domain`,
      },
      RELOAD,
    ],
  });
}

export function jwksAlarms(key: string, { keys, problem, skipped }: JwksCache): Alarm[] {
  const about = [key];
  const remedy = [
    { setting: key, note: 'make its JWK Set available with a usable key, or correct its source' },
    RELOAD,
  ] as const;
  if (keys.length === 0) {
    const unusable = ['its JWK Set has no usable key', ...skipped.map(({ message }) => message)];
    const summary = `${key}: its JWTs are refused: ${problem || unusable.join('; ')}`;
    return [alarm('jwks-unusable', { about, summary, remedy })];
  }
  const found = skipped
    .filter(({ isExpected }) => !isExpected)
    .map(({ message }) => skippedAlarm(key, message));
  if (problem === '') return found;
  const effect =
    'JWTs signed with a new key are refused, and its cached keys stay in use only for `jwks_max_age`';
  return [...found, alarm('jwks-stale', { about, summary: `${key}: ${effect}: ${problem}`, remedy })];
}

export function missingJwtKeysAlarm(): Alarm {
  return alarm('jwt-svid-keys-missing', {
    summary: 'attestation.jwt_svid: JWT-SVIDs are refused: no trust bundle has JWT keys (PEM holds none)',
    remedy: [
      { setting: 'trust_bundle', note: 'name a SPIFFE bundle that has JWT keys, or use `workload_api`' },
      { setting: 'attestation.jwt_svid', note: 'set it to false', when: 'no workload uses JWT-SVIDs' },
    ],
  });
}

export function evidenceFilesAlarm(key: string, problem: string, hasPrevious: boolean): Alarm {
  const effect = hasPrevious ? 'its previous files stay active' : 'its evidence is refused';
  return alarm(hasPrevious ? 'evidence-files-rejected' : 'evidence-source-unusable', {
    about: [key],
    summary: `${key}: ${effect}: ${problem}`,
    remedy: [{ setting: key, note: 'repair or replace the file that this names' }, RELOAD],
  });
}
