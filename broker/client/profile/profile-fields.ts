/** Validates the fields of a client profile that say where the broker is and who the client is. */

import { resolve } from 'node:path';
import { resolvePemSource, resolveSecretPath } from '../../common/text/secret-path.ts';
import {
  type EvidenceSource,
  type HardwareEvidenceSource,
  type IdentityOptions,
  PROOF_MODES,
} from '../transport/identity-options.ts';
import { ProfileError } from './profile-file.ts';

export type ProfileText = 'target' | 'brokerId' | 'certificate' | 'key' | 'trustBundle' | 'spiffeId';

/**
 * Paths are absolute. `certificate`, `key` and `trustBundle` may be PEM text, so print them only through `shownPath`.
 * The required fields vary by use, so `requiredField` and `certificateOf` check them.
 */
export type ClientProfile = { readonly [name in ProfileText]?: string | undefined } & {
  /** The profile's source, for error messages. */
  readonly file: string;
  readonly workloadApi?: string | true | undefined;
  readonly evidence?: readonly (EvidenceSource | HardwareEvidenceSource)[] | undefined;
  readonly onBehalfOf?: EvidenceSource | undefined;
  readonly statements?: readonly string[] | undefined;
  readonly statementSubject?: string | undefined;
  readonly proof?: IdentityOptions['proof'];
};

/** The place of a value: the instance directory, and the file and field for messages. */
interface Place {
  readonly instance: string;
  readonly field: string;
}

/** Returns the value with absolute paths. @throws ProfileError */
type Reader<T = unknown> = (value: unknown, place: Place) => T;
type Shape = Readonly<Record<string, Reader>>;

const MAX_SOURCES = 4;
const HARDWARE_KINDS = ['nitro', 'sgx', 'tdx', 'snp'];

function invalid({ field }: Place, problem: string): ProfileError {
  return new ProfileError(`${field}: ${problem}`);
}

function within(place: Place, name: string | number): Place {
  return { ...place, field: `${place.field}.${name}` };
}

function anyText(value: unknown, place: Place): string {
  if (typeof value === 'string') return value;
  throw invalid(place, value === undefined ? 'is missing' : 'must be a string');
}

function text(value: unknown, place: Place): string {
  if (value === '') throw invalid(place, 'is empty');
  return anyText(value, place);
}

function path(value: unknown, place: Place): string {
  return resolve(place.instance, text(value, place));
}

function secretPath(value: unknown, place: Place): string {
  return resolveSecretPath(place.instance, text(value, place));
}

function pem(value: unknown, place: Place): string {
  return resolvePemSource(place.instance, text(value, place));
}

function optional(read: Reader): Reader {
  return (value, place) => (value === undefined ? undefined : read(value, place));
}

function oneOf(choices: readonly string[]): Reader<string> {
  return (value, place) => {
    if (typeof value === 'string' && choices.includes(value)) return value;
    throw invalid(place, `must be one of ${choices.join(', ')}`);
  };
}

function listOf<T>(read: Reader<T>): Reader<T[]> {
  return (value, place) => {
    if (!Array.isArray(value)) throw invalid(place, 'must be a list');
    return value.map((item, index) => read(item, within(place, index)));
  };
}

/** As in a shell, a program without a slash is looked up on the PATH. */
function command(value: unknown, place: Place): string[] {
  const [first, ...rest] = listOf(anyText)(value, place);
  const program = text(first, within(place, 0));
  return [program.includes('/') ? path(program, place) : program, ...rest];
}

const jwtKind = optional(oneOf(['oidc', 'jwt-svid']));
const JWT_SOURCES: Readonly<Record<string, Shape>> = {
  file: { path: secretPath, kind: jwtKind },
  variable: { name: text, kind: jwtKind },
  github: { audience: text },
  'workload-api': { audience: text, address: optional(text), spiffeId: optional(text) },
  command: { command, kind: oneOf(['oidc']), audience: optional(text) },
};
const OWN_SOURCES: Readonly<Record<string, Shape>> = {
  ...JWT_SOURCES,
  tpm: {
    tcti: optional(text),
    ekCertificateFile: optional(pem),
    endorsementPasswordFile: optional(secretPath),
  },
  command: { command, kind: oneOf(['oidc', ...HARDWARE_KINDS]), audience: optional(text) },
};

function sourceOf(shapes: Readonly<Record<string, Shape>>): Reader {
  return (value, place) => {
    if (typeof value !== 'object' || value === null) throw invalid(place, 'must be an object');
    const { from, ...given }: Record<string, unknown> = { ...value };
    const shape = shapes[oneOf(Object.keys(shapes))(from, within(place, 'from'))] ?? {};
    const unknown = Object.keys(given).find((name) => !Object.hasOwn(shape, name));
    if (unknown !== undefined) throw invalid(place, `a source from \`${from}\` has no field \`${unknown}\``);
    if (HARDWARE_KINDS.includes(String(given['kind'])) && given['audience'] !== undefined) {
      throw invalid(place, 'hardware evidence has no field `audience`');
    }
    return { from, ...readFields(shape, given, (name) => within(place, name)) };
  };
}

function evidence(value: unknown, place: Place): unknown {
  const sources = [value].flat();
  if (sources.length === 0 || sources.length > MAX_SOURCES) {
    throw invalid(place, `give 1 to ${MAX_SOURCES} sources`);
  }
  return listOf(sourceOf(OWN_SOURCES))(sources, place);
}

function readFields(
  shape: Shape,
  given: Readonly<Record<string, unknown>>,
  placeOf: (name: string) => Place,
): object {
  const fields = Object.entries(shape).map(([name, read]) => [name, read(given[name], placeOf(name))]);
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}

const FIELDS: Readonly<Record<Exclude<keyof ClientProfile, 'file'>, Reader>> = {
  target: optional(anyText),
  brokerId: optional(anyText),
  certificate: optional(pem),
  key: optional(pem),
  trustBundle: optional(pem),
  workloadApi: optional((value, place) => value === true || text(value, place)),
  spiffeId: optional(text),
  evidence: optional(evidence),
  onBehalfOf: optional(sourceOf(JWT_SOURCES)),
  statements: optional(listOf(path)),
  statementSubject: optional(text),
  proof: optional(oneOf(PROOF_MODES)),
};

/** The fields of `ClientProfile`, and those that only the CLI reads. */
export const PROFILE_FIELDS: readonly string[] = [
  ...Object.keys(FIELDS),
  'control',
  'controls',
  'archive',
  'login',
];

/**
 * Leaves out other fields.
 * @param instance the base directory for relative paths
 * @throws ProfileError
 */
export function clientProfile(
  json: Readonly<Record<string, unknown>>,
  file: string,
  instance: string,
): ClientProfile {
  // Refuse misspellings: ignoring `on_behalf_of` would make the client act as the workload itself.
  for (const name of Object.keys(json)) {
    const plain = name.replace(/[-_]/g, '').toLowerCase();
    const meant = PROFILE_FIELDS.find((known) => known.toLowerCase() === plain);
    if (meant !== undefined && meant !== name) throw new ProfileError(`${file}: ${name}: write \`${meant}\``);
  }
  return { ...readFields(FIELDS, json, (name) => ({ instance, field: `${file}: ${name}` })), file };
}

/** @throws ProfileError */
export function requiredField<Name extends string>(
  profile: { readonly file: string } & { readonly [name in NoInfer<Name>]?: string | undefined },
  name: Name,
  advice?: string,
): string {
  const value: string | undefined = profile[name];
  if (value !== undefined) return value;
  throw new ProfileError(`${profile.file}: ${name}: is missing`, { advice });
}

/** Returns the option of `connect` that supplies the client's certificate. @throws ProfileError */
export function certificateOf(profile: ClientProfile): Pick<IdentityOptions, 'svid' | 'selfSigned'> {
  const { workloadApi, spiffeId, certificate, key, trustBundle } = profile;
  if (workloadApi !== undefined) {
    if ((certificate ?? key ?? trustBundle) === undefined) return { svid: { workloadApi, spiffeId } };
    throw new ProfileError(
      `${profile.file}: workloadApi: the agent supplies the certificate, key and trust bundle`,
      {
        advice: 'remove those file paths, or remove `workloadApi`',
      },
    );
  }
  if (certificate === undefined && profile.evidence !== undefined) {
    return { selfSigned: { keyFile: key, trustBundleFile: requiredField(profile, 'trustBundle') } };
  }
  const advice = 'set `certificate`, `workloadApi` or `evidence` to identify the client';
  return {
    svid: {
      certificateFile: requiredField(profile, 'certificate', advice),
      keyFile: requiredField(profile, 'key'),
      trustBundleFile: requiredField(profile, 'trustBundle'),
    },
  };
}
