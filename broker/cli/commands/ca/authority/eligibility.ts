/** Asks the broker which identities and keys may get a new certificate. */

import type { KeyObject, X509Certificate } from 'node:crypto';
import { compileLoadedPolicy } from '../../../../../policy/decide/compile.ts';
import { hasPolicyAccess } from '../../../../../policy/decide/has-access.ts';
import { decodeText } from '../../../../base/decode.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { loadedPolicy } from '../../../../evidence/shared/loaded-policy.ts';
import { credentialKeyOf } from '../../../../identity/credential-key.ts';
import { suspectsIn } from '../../../../incident/impact/certificate-names.ts';
import type { LastmileConfig } from '../../../../server/config/config.ts';
import { cutOffsIn, isCutOff } from '../../../../state/cut-offs.ts';
import { spiffeIdIn } from './identity-files.ts';
import { awaitSecondAfter } from './start-time.ts';

type Freezes = readonly {
  readonly kind: string;
  readonly subject: string;
  readonly since: string;
  readonly credentialKeys: readonly string[];
}[];

const FROZEN = 'it is frozen';

export interface Eligibility {
  readonly freezes: Freezes;
  /** The IDs that the policy or `administrators` spells out. */
  readonly named: readonly string[];
  hasAccess(spiffeId: string): boolean;
}

export function isKeyFrozen(freezes: Freezes, publicKey: KeyObject): boolean {
  const key = credentialKeyOf(publicKey);
  return freezes.some(({ subject, credentialKeys }) => subject === key || credentialKeys.includes(key));
}

function isCredentialFrozen(freezes: Freezes, certificate: X509Certificate): boolean {
  if (isKeyFrozen(freezes, certificate.publicKey)) return true;
  if (certificate.ca) return false;
  if (isCertificateCutOff(freezes, certificate)) return true;
  const suspects = suspectsIn('credential', certificate.raw);
  const digests = suspects.flatMap(({ name, aliases = [] }) => [name, ...aliases]);
  return freezes.some(({ subject }) => digests.includes(subject));
}

function isCertificateCutOff(freezes: Freezes, certificate: X509Certificate): boolean {
  return cutOffsIn(freezes, spiffeIdIn(certificate)).some((cutOff) =>
    isCutOff(cutOff, certificate.validFromDate.getTime(), credentialKeyOf(certificate.publicKey)),
  );
}

/** Awaits the first whole second after the identity's cut-off, and after its freeze, which may become one. */
export async function awaitEarliestStart(freezes: Freezes, spiffeId: string): Promise<number | undefined> {
  const times = [
    ...freezes.filter(({ subject }) => subject === spiffeId).map(({ since }) => Date.parse(since)),
    ...cutOffsIn(freezes, spiffeId).map(({ time }) => Date.parse(time)),
  ].filter(Number.isFinite);
  if (times.length === 0) return undefined;
  return await awaitSecondAfter(Math.max(...times));
}

export function isIdentityFrozen(freezes: Freezes, spiffeId: string): boolean {
  return freezes.some(({ subject }) => subject === spiffeId);
}

/**
 * Returns why the certificate gets no successor, if there is a reason.
 * @param isRecovery the user named this identity and replaces its key, which evades no freeze
 */
export function refusalOf(
  { freezes, hasAccess }: Eligibility,
  { old, isBroker }: { readonly old: X509Certificate; readonly isBroker: boolean },
  isRecovery = false,
): string | undefined {
  if (!isRecovery && isCredentialFrozen(freezes, old)) return FROZEN;
  if (isBroker) return undefined;
  if (!isRecovery && isIdentityFrozen(freezes, spiffeIdIn(old))) return FROZEN;
  return hasAccess(spiffeIdIn(old)) ? undefined : 'the policy gives it no access';
}

export async function readEligibility(client: ControlClient, config: LastmileConfig): Promise<Eligibility> {
  const { policy: file, administrators, trustDomain } = config;
  const { content } = await client.admin('GetPolicy', {});
  const { freezes } = await client.admin('ListFreezes', {});
  const { loaded } = loadedPolicy(content, { file, administrators, trustDomain, isInForce: true });
  const policy = compileLoadedPolicy(loaded, '');
  const text = decodeText(content, 'the active policy').replace(/(^|\s)#.*/g, '');
  return {
    freezes,
    named: [...administrators, ...(text.match(/spiffe:\/\/[\w./-]*[\w-](?![\w./*{$-])/g) ?? [])],
    hasAccess: (id) => administrators.includes(id) || hasPolicyAccess(policy, id, Date.now()),
  };
}
