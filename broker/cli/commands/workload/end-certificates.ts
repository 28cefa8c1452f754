/** Plans the cut-off with which `workload remove` permanently ends the certificates that Lastmile's CAs issued. */

import { profileNames } from '../../../client/profile/profile-file.ts';
import { CUT_OFF, cutOffSubject } from '../../../state/cut-offs.ts';
import { findProfile, profileIdentity } from './client-files.ts';
import { existingAccess } from './existing-access.ts';
import { type Instance, rulePrefix } from './instance.ts';
import { lastRemoval, ownCertificate } from './removed-files.ts';

interface Departure {
  readonly name: string;
  readonly spiffeId: string;
  readonly hasOwnRules: boolean;
  readonly hasOtherRules: boolean;
}

/** Names whoever else has the SPIFFE ID, and would lose their certificates too. */
export function otherHolders(instance: Instance, { name, spiffeId, hasOtherRules }: Departure): string[] {
  const workloads = instance.rules
    .filter(({ effect, workloads }) => effect !== 'deny' && workloads.includes(spiffeId))
    .flatMap(({ id }) =>
      id.startsWith(rulePrefix(name)) ? [] : (/^workload\.([^.]+)\./.exec(id)?.[1] ?? []),
    );
  // Without a rule, another profile is a further host of the same workload.
  const profiles = hasOtherRules ? profileNames(instance.config.directory) : [];
  const clients = profiles.filter((other) => other !== name && profileIdentity(instance, other) === spiffeId);
  const { roles, isNamed } = existingAccess(instance, spiffeId);
  const people = isNamed || roles.length > 0 ? ['an approver or a member of a role'] : [];
  return [...new Set([...workloads, ...clients, ...people])];
}

/** Returns undefined if the workload has no such certificates, or an earlier run has ended them. */
export async function planCutOff(
  instance: Instance,
  { name, spiffeId, hasOwnRules }: Departure,
): Promise<(() => Promise<unknown>) | undefined> {
  const { client, config } = instance;
  const profile = findProfile(instance, name);
  if (profile?.evidence !== undefined && profile.certificate === undefined) return undefined;
  if (!spiffeId.startsWith(`spiffe://${config.trustDomain}/`)) return undefined;
  const issuedAt = ownCertificate(profile?.certificate)?.validFromDate.getTime() ?? 0;
  const removedAt = lastRemoval((await client.admin('ListFreezes', {})).freezes, spiffeId);
  if (!hasOwnRules && removedAt !== undefined && issuedAt <= removedAt) return undefined;
  return () => {
    // A host with a faster clock may have issued the certificate.
    const time = new Date(Math.max(Date.now(), issuedAt)).toISOString();
    const subject = cutOffSubject({ workload: spiffeId, time, admitted: [], isRemoval: true });
    return client.admin('Freeze', { kind: CUT_OFF, subject, reason: `remove the workload ${name}` });
  };
}
