/**
 * Classifies the paths in lastmile.yaml. The schema marks each path with a kind, which selects the checks at startup
 * and reload.
 *
 * There is no other list of paths. A new kind does not compile until `file-checks.ts` and
 * `server/reload/stale-files.ts` handle it, and a test fails on a new string setting that has not been classified.
 */

import { join, resolve } from 'node:path';
import { z } from 'zod';
import type { YamlPath } from '../../../policy/source/source.ts';

export type ConfiguredPathKind =
  /** lastmile.yaml itself. */
  | 'configuration'
  | 'policy'
  /** The name of the audit log. */
  | 'origin'
  | 'witness-policy'
  | 'trust-bundle'
  /** The PEM certificate chain of the broker or of the approval pages. */
  | 'certificate'
  | 'private-key'
  /** CA certificates that verify a server or hardware evidence. */
  | 'roots'
  /** The public keys of an OIDC issuer. */
  | 'jwks'
  /** Intel's signed TCB data and revocation lists for SGX and TDX quotes, or one of AMD's CRLs. */
  | 'collateral'
  /** The fingerprints of the enrolled TPMs. */
  | 'ek-list'
  /** These two verify signed statements. */
  | 'public-keys'
  | 'sigstore-root'
  /** Read only by the token's worker. */
  | 'pin'
  | 'sealed-pin'
  /** Read only by the egress process. */
  | 'webhook-secret'
  | 'password'
  /** A systemd credential, given by name. */
  | 'password-credential'
  | 'pin-credential'
  | 'webhook-credential'
  /** Executed, never read. */
  | 'pin-command'
  | 'hook'
  /** Loaded into a token's worker. */
  | 'module'
  /** A path in an environment variable of a module, often the module's configuration file. */
  | 'module-variable'
  | 'token-directory'
  /** An HSM's own usage log. It is evidence against a compromised worker, so workers must not be able to change it. */
  | 'token-log'
  | 'state-directory'
  | 'log-directory'
  /** Output for other programs. */
  | 'sink-file'
  | 'metrics';

/** Records which schemas describe paths. In a list the first element is the path; in a record every value is one. */
const pathKinds = z.registry<{ readonly kind: ConfiguredPathKind }>();

/** Marks `schema` as a path of this kind, and returns it. */
export function markAsPath<T extends z.ZodType>(kind: ConfiguredPathKind, schema: T): T {
  pathKinds.add(schema, { kind });
  return schema;
}

export const path = (kind: ConfiguredPathKind) => markAsPath(kind, z.string().min(1).max(4096));
export const credential = (kind: ConfiguredPathKind) =>
  markAsPath(kind, z.string().regex(/^[A-Za-z0-9._-]{1,255}$/, 'must be the name of a systemd credential'));
/** A command line: the absolute path of a program, then its arguments. */
export const program = (kind: ConfiguredPathKind) =>
  markAsPath(kind, z.array(z.string().min(1).max(4096)).min(1).max(64));

export interface ConfiguredPath {
  readonly kind: ConfiguredPathKind;
  /** The setting, such as `tokens[0].pin.file`. Empty for lastmile.yaml itself. */
  readonly key: string;
  readonly yaml: YamlPath;
  /** Absolute. */
  readonly path: string;
}

/** The default directory of systemd credentials (systemd.exec(5)). */
const CREDENTIALS = '/run/credentials';

export function credentialFile(name: string): string {
  return resolve(process.env['CREDENTIALS_DIRECTORY'] ?? CREDENTIALS, name);
}

/** Returns all paths in a valid document, in schema order. Relative paths resolve against `directory`. */
export function configuredPathsOf(
  schema: z.ZodType,
  document: unknown,
  directory: string,
): readonly ConfiguredPath[] {
  return [...markedValues(schema, document, [])].flatMap(({ kind, value, yaml }): ConfiguredPath[] => {
    const place = (path: string, at: YamlPath = yaml): ConfiguredPath => ({
      kind,
      key: keyOf(at),
      yaml: at,
      path,
    });
    switch (kind) {
      case 'pin-command':
      case 'hook': {
        const [program] = value as readonly string[];
        return program === undefined ? [] : [place(resolve(directory, program), [...yaml, 0])];
      }
      case 'pin-credential':
      case 'password-credential':
      case 'webhook-credential':
        return [place(credentialFile(value as string))];
      case 'module-variable': {
        // The module resolves relative paths against its worker's working directory.
        const from = resolve(
          directory,
          String(valueAt(document, [...yaml.slice(0, -1), 'directory']) ?? '.'),
        );
        return Object.entries(value as Readonly<Record<string, string>>).map(([name, text]) =>
          place(join(resolve(from, text)), [...yaml, name]),
        );
      }
      default:
        return [place(resolve(directory, value as string))];
    }
  });
}

/** Yields every string setting with its path kind, so that a test can detect unmarked paths. Lists appear as `[]`. */
export function* stringSettingsOf(
  schema: z.ZodType,
  path = '',
): Generator<{ readonly path: string; readonly kind: ConfiguredPathKind | undefined }> {
  const kind = pathKinds.get(schema)?.kind;
  if (kind !== undefined || schema instanceof z.ZodString) yield { path, kind };
  else if (schema instanceof z.ZodObject) {
    for (const [name, inner] of Object.entries(schema.shape)) {
      yield* stringSettingsOf(inner as z.ZodType, path === '' ? name : `${path}.${name}`);
    }
  } else if (schema instanceof z.ZodArray) yield* stringSettingsOf(schema.element as z.ZodType, `${path}[]`);
  else if (schema instanceof z.ZodRecord) yield* stringSettingsOf(schema.valueType as z.ZodType, `${path}{}`);
  else if (schema instanceof z.ZodUnion)
    for (const option of schema.options) yield* stringSettingsOf(option as z.ZodType, path);
  else if (innerSchema(schema) !== undefined) yield* stringSettingsOf(innerSchema(schema) as z.ZodType, path);
  else if (!isPlain(schema)) throw new Error(`${path}: unsupported schema type`);
}

/** Yields each path setting of a valid document, as it is written. */
export function* markedValues(
  schema: z.ZodType,
  value: unknown,
  yaml: YamlPath,
): Generator<{ readonly kind: ConfiguredPathKind; readonly value: unknown; readonly yaml: YamlPath }> {
  if (value === undefined) return;
  const kind = pathKinds.get(schema)?.kind;
  if (kind !== undefined) yield { kind, value, yaml };
  else if (schema instanceof z.ZodObject) {
    for (const [name, inner] of Object.entries(schema.shape))
      yield* markedValues(inner as z.ZodType, (value as Readonly<Record<string, unknown>>)[name], [
        ...yaml,
        name,
      ]);
  } else if (schema instanceof z.ZodArray) {
    for (const [i, element] of (value as readonly unknown[]).entries())
      yield* markedValues(schema.element as z.ZodType, element, [...yaml, i]);
  } else {
    const inner = innerSchema(schema);
    if (inner !== undefined) yield* markedValues(inner, value, yaml);
  }
}

/** Returns the schema that a default, an optional or a transform wraps. */
export function innerSchema(schema: z.ZodType): z.ZodType | undefined {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault)
    return schema.unwrap() as z.ZodType;
  return schema instanceof z.ZodPipe ? (schema.in as z.ZodType) : undefined;
}

function isPlain(schema: z.ZodType): boolean {
  return (
    schema instanceof z.ZodNumber ||
    schema instanceof z.ZodBoolean ||
    schema instanceof z.ZodEnum ||
    schema instanceof z.ZodLiteral
  );
}

function valueAt(document: unknown, path: YamlPath): unknown {
  return path.reduce<unknown>(
    (value, name) =>
      typeof value === 'object' && value !== null
        ? (value as Readonly<Record<string | number, unknown>>)[name]
        : undefined,
    document,
  );
}

/** Formats `['tokens', 0, 'pin', 'file']` as `tokens[0].pin.file`. */
function keyOf(path: YamlPath): string {
  return path
    .map((part, i) => (typeof part === 'number' ? `[${part}]` : i === 0 ? part : `.${part}`))
    .join('');
}
