/** Reads a configured token's HSM profile and its overrides. */

import { isRecord } from '../../broker/base/unknown.ts';
import type { TokenAdapter, TokenConfig } from '../adapter.ts';
import type { Profile } from './profile.ts';
import { findProfile } from './profiles.ts';

export function profileOf({ settings }: Pick<TokenAdapter, 'settings'>): Profile | undefined {
  return settings && findProfile(settings.profile, settings.overrides, settings.role);
}

/** Returns why this broker cannot create, change or destroy keys on the token, if its role forbids that. */
export function roleRestriction({
  name,
  settings,
}: Pick<TokenAdapter, 'name' | 'settings'>): string | undefined {
  if (settings?.role === undefined) return undefined;
  return `token ${name} has \`login: ${settings.role}\`, so this broker cannot create, change or destroy its keys: use a broker that logs in as the Crypto Officer, or the vendor's tools`;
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

/** Converts `ProfileOverrides` to the key names of lastmile.yaml. */
export function toWritten(overrides: object): object {
  return Object.fromEntries(
    Object.entries(overrides).map(([name, value]) => [
      name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
      name === 'keyWrap' && isRecord(value) ? toWritten(value) : value,
    ]),
  );
}

/** Returns one `name: value` for each override, named as in lastmile.yaml. */
export function describeOverrides({ settings }: Pick<TokenAdapter, 'settings'>): readonly string[] {
  return Object.entries(toWritten(settings?.overrides ?? {})).flatMap(([name, value]) =>
    name === 'key_wrap'
      ? Object.entries(value).map(([inner, one]) => `${name}.${inner}: ${JSON.stringify(one)}`)
      : `${name}: ${JSON.stringify(value)}`,
  );
}
