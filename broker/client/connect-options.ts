/** Completes the options of `connect` from a client profile. */

import { resolve } from 'node:path';
import { defaultInstance } from './default-instance.ts';
import {
  type ClientProfile,
  certificateOf,
  clientProfile,
  PROFILE_FIELDS,
  requiredField,
} from './profile/profile-fields.ts';
import { ProfileError, profileObject, readProfileFile } from './profile/profile-file.ts';
import { checkedString } from './transport/arguments.ts';
import { invalidRequest } from './transport/errors.ts';
import type { ConnectOptions } from './transport/transport.ts';

/** The options of `connect` with a client profile. Each other option overrides the profile. */
export type ProfileOptions = {
  readonly [name in keyof ConnectOptions]?: ConnectOptions[name] | undefined;
} & {
  /** The name given to `lastmile workload add`, which writes `client/NAME.json` in the instance directory. */
  readonly profile: string;
  /** The instance directory. Defaults to LASTMILE_INSTANCE, else `./.lastmile`, or `/etc/lastmile` if only that exists. */
  readonly instance?: string | undefined;
};

/** The options of `connect` with a client profile that is given in code. */
export type InlineProfileOptions = Omit<ProfileOptions, 'profile'> & {
  /** The fields of a profile file. Paths are relative to `instance`, or else to the working directory. */
  readonly profile: Readonly<Record<string, unknown>>;
};

/** `workload add` writes these for other clients and for people. */
const NOTES = ['brokerDnsName', 'maintained'];

/** @throws LastmileError REQUEST_INVALID */
export function withProfile(options: ConnectOptions | ProfileOptions | InlineProfileOptions): ConnectOptions {
  const { profile, instance, ...rest }: Partial<ProfileOptions | InlineProfileOptions> = options;
  if (profile === undefined) {
    if (instance !== undefined && rest.target === undefined) {
      throw invalidRequest('`instance` needs `profile`');
    }
    return options as ConnectOptions;
  }
  const fallback = typeof profile === 'string' ? defaultInstance(rest.env || process.env, '.') : '.';
  const directory = checkedString(instance ?? fallback, 'instance');
  const given = Object.fromEntries(
    Object.entries(rest).filter(([, value]) => value !== undefined && value !== null),
  );
  try {
    return merged(readProfile(resolve(directory), profile), given);
  } catch (error) {
    if (!(error instanceof ProfileError)) throw error;
    throw invalidRequest(error.advice === undefined ? error.message : `${error.message}; ${error.advice}`);
  }
}

function readProfile(instance: string, nameOrFields: unknown): ClientProfile {
  const { file, json } =
    typeof nameOrFields === 'string'
      ? readProfileFile(instance, nameOrFields, 'select its directory with `instance` or LASTMILE_INSTANCE')
      : { file: '`profile`', json: profileObject(nameOrFields, '`profile`') };
  const profile = clientProfile(json, file, instance);
  if ('login' in json) {
    throw new ProfileError(
      `${file}: login: the SDK cannot use a person's login; select a workload's profile`,
    );
  }
  const unknown = Object.keys(json).find(
    (field) => !PROFILE_FIELDS.includes(field) && !NOTES.includes(field),
  );
  if (unknown !== undefined) {
    throw new ProfileError(`${file}: ${unknown}: the SDK does not know this setting; remove it`);
  }
  return profile;
}

function merged(profile: ClientProfile, given: Partial<ConnectOptions>): ConnectOptions {
  const { evidence, onBehalfOf, statements, statementSubject, proof } = profile;
  // `svid` and `selfSigned` exclude each other, so either replaces the profile's certificate.
  const { svid, selfSigned } =
    given.svid || given.selfSigned
      ? given
      : certificateOf({ ...profile, evidence: given.evidence ? [given.evidence].flat() : evidence });
  return {
    evidence,
    onBehalfOf,
    statements,
    statementSubject,
    proof,
    ...given,
    target: given.target ?? requiredField(profile, 'target'),
    brokerId: given.brokerId ?? requiredField(profile, 'brokerId'),
    svid,
    selfSigned,
  };
}
