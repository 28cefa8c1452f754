/** Adds the CLI's own fields and checks to a client profile (docs/guides/client-profiles.md). */

import { z } from 'zod';
import { parseDuration } from '../../../policy/names/duration.ts';
import { takesAudience } from '../../client/identity/audience.ts';
import {
  type ClientProfile,
  certificateOf,
  clientProfile,
  type ProfileText,
  requiredField,
} from '../../client/profile/profile-fields.ts';
import { ProfileError, profileObject } from '../../client/profile/profile-file.ts';
import type {
  EvidenceSource,
  HardwareEvidenceSource,
  IdentityOptions,
} from '../../client/transport/identity-options.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

const loginSchema = z.strictObject({
  issuer: z
    .url()
    .regex(/^https:\/\/|^http:\/\/(127\.0\.0\.1|\[::1\]|localhost)(:\d+)?(\/|$)/, 'must use https'),
  clientId: z.string().min(1),
  clientSecret: z.string().min(1).optional(),
  scopes: z.array(z.string()).default([]),
  port: z.int().min(0).max(65_535).default(0),
  key: z.string().min(1),
  profile: z.string().min(1),
  prefix: z
    .string()
    .regex(/^spiffe:\/(\/[\w.-]+){2,}$/, 'must be a SPIFFE ID with a path and no final slash'),
  /** Seconds, after parsing. */
  lifetime: z
    .string()
    .default('8h')
    .transform((text) => (parseDuration(text) ?? 0) / 1000)
    .pipe(z.int().min(1, 'write it as 15m or 8h')),
});

export type LoginSettings = z.output<typeof loginSchema>;

const cliFields = z
  .object({
    control: z.string(),
    controls: z.array(z.string().regex(/^[^\s,]+:\d{1,5}$/, 'write one control address as host:port')).min(1),
    archive: z.union([z.string().min(1), z.array(z.string().min(1))], 'write a directory, or a list of them'),
    login: loginSchema,
  })
  .partial();

export type Profile = ClientProfile & {
  readonly control?: string | undefined;
  /** Control addresses of the cluster's brokers. Commands find the other members through these. */
  readonly controls?: readonly string[] | undefined;
  /** The directories of the audit logs' archives, as written. */
  readonly archive?: string | readonly string[] | undefined;
  readonly login?: LoginSettings | undefined;
};

/** Runs `read`, and turns a ProfileError into a usage error. */
export function asUsageError<T>(read: () => T): T {
  try {
    return read();
  } catch (cause) {
    if (!(cause instanceof ProfileError)) throw cause;
    const { message, advice } = cause;
    throw new CliError(EXIT.usage, message, { cause, ...(advice !== undefined && { advice }) });
  }
}

/** @param instance the base directory for relative paths */
export function validateClientProfile(json: unknown, file: string, instance: string): Profile {
  const shared = asUsageError(() => clientProfile(profileObject(json, file), file, instance));
  const { data, error } = cliFields.safeParse(json);
  if (error !== undefined) {
    const [issue] = error.issues;
    throw new CliError(EXIT.usage, `${file}: ${issue?.path.join('.')}: ${issue?.message}`);
  }
  const profile = { ...(data.controls && { control: data.controls[0] }), ...shared, ...data };
  if (data.login === undefined) return profile;
  // Fixed names, so that logging in with a copy of the administrator's profile cannot overwrite that key.
  const other = ['certificate', 'key', 'workloadApi', 'evidence'].find((name) => name in shared);
  if (other)
    throw new CliError(EXIT.usage, `${file}: ${other}: remove it, because \`login\` supplies the identity`);
  const stem = file.replace(/\.json$/, '.login');
  return { ...profile, certificate: `${stem}.pem`, key: `${stem}.key` };
}

export function requireProfileField(
  profile: Profile,
  name: ProfileText | 'control',
  advice?: string,
): string {
  return asUsageError(() => requiredField(profile, name, advice));
}

function isBearerSource(source: EvidenceSource | HardwareEvidenceSource | undefined): boolean {
  if (source?.from !== 'command') return source?.from === 'file' || source?.from === 'variable';
  return source.kind === 'oidc' && !takesAudience(source.command);
}

/** @throws CliError if fields are missing or conflict */
export function identityOf(profile: Profile): IdentityOptions {
  const { evidence, onBehalfOf, proof } = profile;
  const certificate = asUsageError(() => certificateOf(profile));
  // Without a key file, each command would generate a new key, and the broker would reject the second as a replay.
  if (certificate.selfSigned !== undefined && [...(evidence ?? []), onBehalfOf].some(isBearerSource)) {
    requireProfileField(
      profile,
      'key',
      'the broker binds a bearer token to one key, so all commands must share that key: set a path for it, and the first command will create the file',
    );
  }
  return { evidence, onBehalfOf, proof, ...certificate };
}
