/** Reads a configured token's HSM profile and its overrides. */

import type { TokenAdapter, TokenConfig } from '../adapter.ts';
import type { Profile } from './profile.ts';
import { findProfile } from './profiles.ts';

export function profileOf({ settings }: Pick<TokenAdapter, 'settings'>): Profile | undefined {
  return settings && findProfile(settings.profile, settings.overrides);
}

/** True for a software token beside an HSM, or beside a token that may be one. It gets a key only if it is named. */
export function mustBeNamed(token: TokenAdapter, all: readonly TokenAdapter[]): boolean {
  const isSoftware = (one: TokenAdapter) => (one.info?.custody ?? profileOf(one)?.custody) === 'software';
  return isSoftware(token) && !all.every(isSoftware);
}

/** True if a second process on this host must not log in while the token's worker is logged in. */
export function hasSharedLogin(settings: TokenConfig): boolean {
  return profileOf({ settings })?.sharedLogin === true;
}

/** Returns one `name: value` for each override, named as in lastmile.yaml. */
export function describeOverrides({ settings }: Pick<TokenAdapter, 'settings'>): readonly string[] {
  const describe = (fields: object, prefix: string): string[] =>
    Object.entries(fields).flatMap(([field, value]) => {
      const name = prefix + field.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
      return field === 'keyWrap' ? describe(value, `${name}.`) : `${name}: ${JSON.stringify(value)}`;
    });
  return describe(settings?.overrides ?? {}, '');
}
