/** Plans the client profiles with which people log in, one for each role. */

import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { readTextSync } from '../../../../common/text/read-file.ts';
import { isPemText } from '../../../../common/text/secret-path.ts';
import type { CliContext } from '../../../shared/context.ts';
import { json } from '../../../shared/output.ts';
import { requireProfileField, validateClientProfile } from '../../../shared/profile.ts';
import { bundleField, bundleSource, findProfile, operatorProfile } from '../../workload/client-files.ts';
import type { Instance } from '../../workload/instance.ts';
import { PEOPLE_KEY, PERSON_PROFILE, type SsoFlags } from './flags.ts';

export interface LoginProfile {
  readonly name: string;
  readonly file: string;
  readonly step: 'create' | 'update' | 'keep';
  readonly content: string;
  /** As the profile names it. Undefined if the profile holds the PEM text. */
  readonly trustBundle: string | undefined;
  readonly addresses: readonly string[];
}

/** An existing profile keeps every field that no option sets. */
export function planLoginProfile(
  context: CliContext,
  instance: Instance,
  flags: SsoFlags,
  peoplePrefix: string,
  role: string,
  secret: string | undefined,
): LoginProfile {
  const { directory } = instance.config;
  const name = `sso-${role.toLowerCase().replace(/[._]/g, '-')}`.slice(0, 64);
  const file = join(directory, 'client', `${name}.json`);
  const prefix = `${peoplePrefix}/${role}`;
  const existing = findProfile(instance, name);
  if (existing && existing.login?.prefix !== prefix)
    throw new CliError(EXIT.failed, `${file} belongs to another identity: move it`);
  const old = existing && JSON.parse(readTextSync(file));
  const scopes = ['profile', 'email', ...(flags.scope ?? [])];
  const profile = {
    ...(old ?? connectionFields(context, instance, flags)),
    ...(flags.target && { target: flags.target }),
    ...(flags.control && { control: flags.control }),
    login: {
      ...(old?.login ?? { scopes, key: PEOPLE_KEY, profile: PERSON_PROFILE, prefix }),
      issuer: flags.issuer,
      clientId: flags.clientId,
      ...(secret !== undefined && { clientSecret: secret }),
      ...(flags.scope && { scopes }),
      ...(flags.redirectPort && { port: flags.redirectPort }),
    },
  };
  validateClientProfile(profile, file, directory);
  const stepIfExists = isDeepStrictEqual(old, profile) ? 'keep' : 'update';
  return {
    name,
    file,
    step: old ? stepIfExists : 'create',
    content: json(profile),
    trustBundle: isPemText(profile.trustBundle) ? undefined : profile.trustBundle,
    addresses: [profile.target, profile.control],
  };
}

function connectionFields(context: CliContext, instance: Instance, flags: SsoFlags): object {
  const operator = operatorProfile(context, instance, flags);
  const bundle = bundleSource(context, flags, operator);
  return {
    target: flags.target ?? requireProfileField(operator, 'target', 'give it with --target'),
    control: flags.control ?? requireProfileField(operator, 'control', 'give it with --control'),
    controls: operator.controls,
    brokerId: flags.brokerId ?? requireProfileField(operator, 'brokerId'),
    trustBundle: bundleField(instance.config.directory, bundle),
  };
}
