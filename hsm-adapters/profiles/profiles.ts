/**
 * Registers the HSM profiles by name and decides which are allowed in production.
 *
 * To add a profile:
 * 1. Copy `generic.ts`. Declare the overrides that `doctor` found in `lacks`, `makes`, `keyWrap` and `omits`, and describe
 *    the transport and the PIN. If the device counts each key's uses, set `usageCounter` and `usageRecord`.
 * 2. Register it here. Add the library's self-description to `suggest.ts`, so that `doctor` picks the profile.
 * 3. If the module runs without hardware, add a test that calls `describeAdapter` in `test/with-tools/modules`. That
 *    suite fails if the profile promises more or less than the module does.
 */

import type { TokenConfig } from '../adapter.ts';
import { cloudhsm } from './cloudhsm.ts';
import { generic } from './generic.ts';
import { kmsp11 } from './kmsp11.ts';
import { luna } from './luna.ts';
import { nethsm } from './nethsm.ts';
import { nshield } from './nshield.ts';
import { nss } from './nss.ts';
import { opencryptoki } from './opencryptoki.ts';
import { opensc } from './opensc.ts';
import { p11Kit } from './p11-kit.ts';
import type { Profile, ProfileOverrides } from './profile.ts';
import { softhsm2 } from './softhsm2.ts';
import { tpm2 } from './tpm2.ts';
import { yubihsm } from './yubihsm.ts';

export const PROFILES: ReadonlyMap<string, Profile> = new Map(
  [
    softhsm2,
    cloudhsm,
    luna,
    nshield,
    yubihsm,
    nethsm,
    opensc,
    kmsp11,
    opencryptoki,
    tpm2,
    nss,
    p11Kit,
    generic,
  ].map((profile) => [profile.name, profile]),
);

export const PROFILE_NAMES: readonly string[] = [...PROFILES.keys()];

/** Returns the named profile with an operator's overrides applied. Undefined if the profile or its role is unknown. */
export function findProfile(
  name: string,
  overrides?: ProfileOverrides,
  role?: TokenConfig['role'],
): Profile | undefined {
  const profile = withOverrides(name, overrides);
  if (role === undefined) return profile;
  // As CKU_USER, the PIN would use up the retries of another role.
  if (profile?.cryptoUserType === undefined) return undefined;
  const keyWrap = { ...profile.keyWrap, wraps: [], unwraps: [] };
  return { ...profile, userType: profile.cryptoUserType, makes: [], keyWrap };
}

function withOverrides(name: string, overrides?: ProfileOverrides): Profile | undefined {
  const profile = PROFILES.get(name);
  if (profile === undefined || overrides === undefined) return profile;
  const { keyWrap, readOnlySessions = profile.sessions.readOnly, ...fields } = overrides;
  const { custody, unfit, transport } = profile;
  return {
    ...profile,
    ...fields,
    refinements: { ...profile.refinements, ...fields.refinements },
    ...(fields.templates && { templates: [...(profile.templates ?? []), ...fields.templates] }),
    keyWrap: { ...profile.keyWrap, ...keyWrap },
    sessions: { ...profile.sessions, readOnly: readOnlySessions },
    custody,
    unfit,
    transport,
  };
}

/** Returns the reason that the profile is not allowed in production, or undefined if it is allowed. */
export function productionRejectionReason(name: string): string | undefined {
  const profile = PROFILES.get(name);
  if (profile?.unfit !== undefined) return profile.unfit;
  return profile?.transport.kind === 'unprotected' ? profile.transport.says : undefined;
}
