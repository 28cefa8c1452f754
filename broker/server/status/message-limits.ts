/**
 * Warns about growing documents whose key sends them whole to a token that limits the message size.
 *
 * The warning does not wait for the document to grow: one mass revocation can fill a CRL, and a key change takes days.
 */

import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import type { CertificateProfile } from '../../../policy/decision.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { isInService } from '../../keys/key-state.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import { isIssuerKey } from '../policy/issuer-validity.ts';
import { versionName } from './version-steps.ts';

interface Sources {
  readonly catalog: Pick<KeyCatalog, 'all'>;
  readonly keys: Pick<TokenKeys, 'tokenOf' | 'bindings'>;
}

/** `statusListKey` names the log key if the broker publishes a key status list. */
export function messageLimitAlarms(
  { catalog, keys }: Sources,
  statusListKey: string | undefined,
  profiles: readonly CertificateProfile[],
): Alarm[] {
  const found: Alarm[] = [];
  const withCrl = profiles.filter(({ crl }) => crl !== undefined);
  for (const version of catalog.all()) {
    if (!isInService(version.state)) continue;
    for (const { cause, publicKey } of limitedReplicas(version, keys)) {
      if (version.name === statusListKey) found.push(statusListAlarm(version, cause));
      const profile = withCrl.find((one) => isIssuerKey(one, publicKey));
      if (profile !== undefined) found.push(crlAlarm(version, cause, profile));
    }
  }
  return found;
}

function limitedReplicas(
  version: KeyVersion,
  keys: Sources['keys'],
): { cause: string; publicKey: Uint8Array }[] {
  return version.objects.flatMap(({ tokenSerial, publicKey }) => {
    const token = keys.tokenOf(tokenSerial);
    if (token === undefined) return [];
    const limit = profileOf(token)?.maxMessageBytes;
    if (limit === undefined) return [];
    if (!signsWholeMessages(version, keys)) return [];
    return { cause: `token ${token.name} signs at most ${limit} bytes with ${version.id}`, publicKey };
  });
}

function statusListAlarm(version: KeyVersion, cause: string): Alarm {
  const summary = `${cause}, and the key status list is withdrawn once it is longer`;
  const command = lastmileLine`audit rotate-key --algorithm ES256 --reason '…'`;
  return alarm('status-list-size-limited', {
    about: [versionName(version)],
    summary,
    remedy: [
      {
        command,
        note: 'switch to a key that signs a digest',
        when: "the log's witnesses and verifiers accept ES256",
      },
      { page: 'docs/guides/rotate-log-key.md', note: 'give them the new key' },
    ],
  });
}

function crlAlarm(version: KeyVersion, cause: string, profile: CertificateProfile): Alarm {
  const summary = `${cause}, and cannot sign the CRL of certificate profile ${profile.id} once it is longer`;
  const note = 'move the CA to an ECDSA or RSA key that signs a digest';
  return alarm('crl-size-limited', {
    about: [versionName(version)],
    summary,
    remedy: [{ page: 'docs/guides/issue-certificates.md#rotate-the-issuers-key', note }],
  });
}

function signsWholeMessages({ id, purpose, spec }: KeyVersion, keys: Sources['keys']): boolean {
  if (purpose !== 'sign') return false;
  if (spec.type !== 'ec' && spec.type !== 'rsa') return true;
  return keys.bindings(id).some(({ permitted }) => Object.values(permitted ?? {}).includes('message'));
}
