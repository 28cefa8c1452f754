/** Names who still trusts a key after the broker withdraws it. The audit log cannot confirm these steps, so they stay listed. */

import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import type { Operation } from '../../../policy/operations.ts';
import { advice, mention, type Text } from '../../common/advice.ts';
import type { AffectedKey } from '../../incident/impact/report.ts';

type Step = (versions: string) => Text;

const signatures: Step = (ids) =>
  advice`Remove the public key of ${ids} from every verifier and trust store, revoke any certificate for it, and sign again what must stay valid. Verifiers with a copy never ask the broker; ${mention('keys consumers')} lists those that it knows.`;
const macs: Step = (ids) =>
  `Review the messages that were accepted with a MAC of ${ids}. Systems with their own copy of the secret trust it until you replace it there.`;
const ciphertexts: Step = (ids) =>
  `Check the data under ${ids} for forged records, which a re-encryption makes genuine. Under maxDecryptions, keep --still-decrypt until users have recovered and escrowed their records again. Senders with a copy of a public key use it until you replace it. A stolen key still decrypts every old copy of the data.`;
const checkpoints: Step = (ids) =>
  `Give monitors, witnesses and auditors the log's new verifier key. They trust ${ids} until they remove it.`;
const renewals: Step = (ids) =>
  advice`Give each host that ${ids} renewed a certificate for a new key, with ${mention('ca issue')}. Marking the version compromised ends their lines of renewals.`;
const unknown: Step = (ids) =>
  `Remove ${ids} from any server, verifier or trust store that has a copy. The log shows no use that tells who trusts it.`;

const STEPS: Readonly<Record<Operation, Step | undefined>> = {
  sign: signatures,
  verify: signatures,
  'sign-jwt': (ids) =>
    `Make JWT verifiers drop ${ids}. After its withdrawal they trust it until their cached JWKS expires, or until you replace a configured copy. End the sessions that forged JWTs opened.`,
  'sign-certificate': (ids) =>
    `Have the parent CA revoke the CA certificate of ${ids}, or remove it from every trust store, and reissue its certificates. Until then, relying parties accept whatever it signs.`,
  'sign-dsse': (ids) =>
    `Remove ${ids} from the trust policies that verify attestations, such as admission controllers, and attest genuine artifacts again.`,
  'sign-ssh-certificate': (ids) =>
    `Remove the SSH CA ${ids} from TrustedUserCAKeys on every server, and from cert-authority lines in authorized_keys and known_hosts. SSH never asks the broker, and revoking serials does not stop a holder of the key.`,
  encrypt: ciphertexts,
  decrypt: ciphertexts,
  'decrypt-raw': ciphertexts,
  're-encrypt': ciphertexts,
  'generate-data-key': ciphertexts,
  mac: macs,
  'verify-mac': macs,
  random: undefined,
  'claim-key': undefined,
};

/** Returns one step for each kind of output. */
export function trustSteps(keys: readonly AffectedKey[]): Text[] {
  const versions = new Map<Step, Set<string>>();
  for (const { key, version, harm, standing, isLogKey } of keys) {
    if (harm === 'data-lost' || (harm === 'issued' && standing !== 'withdrawn')) continue;
    const operations = keys.flatMap((one) => (one.key === key ? one.operations : []));
    const known = Object.entries(STEPS).flatMap(([name, step]) => (operations.includes(name) && step) || []);
    for (const step of stepsOf(key, isLogKey === true, known)) {
      versions.set(step, (versions.get(step) ?? new Set<string>()).add(`${key}@${version}`));
    }
  }
  return [...versions].map(([step, ids]) => step([...ids].join(', ')));
}

function stepsOf(key: string, isLogKey: boolean, known: readonly Step[]): readonly Step[] {
  if (isLogKey) return [checkpoints];
  if (key === RENEWAL_CA_KEY) return [renewals];
  return known.length > 0 ? known : [unknown];
}
