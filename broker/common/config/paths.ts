/**
 * Every path that lastmile.yaml can hold, told by its schema: what it leads to, and so what is looked at when the broker
 * starts and while it serves. No list of them is kept anywhere else: a path of a new kind does not compile until
 * `file-checks.ts` and `server/reload/files-in-force.ts` have decided about it, and a new text that may be one fails a test.
 */

import { join, resolve } from 'node:path';
import { z } from 'zod';
import type { YamlPath } from '../../../policy/source/source.ts';

export type PlaceKind =
  /** lastmile.yaml itself. */
  | 'configuration'
  | 'policy'
  | 'witness-policy'
  | 'trust-bundle'
  /** PEM, with intermediates; of the broker or of the pages. */
  | 'certificate'
  | 'private-key'
  /** Who a webhook's receiver is trusted by. */
  | 'roots'
  /** The public keys of an OIDC issuer. */
  | 'jwks'
  /** Read by a token's worker alone. */
  | 'pin'
  /** Read by the courier alone. */
  | 'webhook-secret'
  /** Of a cluster's database. */
  | 'password'
  /** A systemd credential, by its name. */
  | 'password-credential'
  | 'pin-credential'
  | 'webhook-credential'
  /** Run, and not read by us. */
  | 'pin-command'
  | 'hook'
  /** Loaded into a token's worker. */
  | 'module'
  /** What a variable of a module's environment leads to: often its configuration. */
  | 'module-variable'
  | 'token-directory'
  /** An HSM's own log of uses. No worker may be able to change it: it is what shows a worker's misdeeds. */
  | 'token-log'
  | 'state-directory'
  | 'log-directory'
  /** Written for others to read. */
  | 'sink-file'
  | 'metrics';

/** Marks what in the schema is a path. For lists it is the first, for records every value. */
const placeKinds = z.registry<{ readonly kind: PlaceKind }>();

/** The same schema, known to lead to a file or directory of that kind. */
export function leadsTo<T extends z.ZodType>(kind: PlaceKind, schema: T): T {
  placeKinds.add(schema, { kind });
  return schema;
}

export const path = (kind: PlaceKind) => leadsTo(kind, z.string().min(1).max(4096));
export const credential = (kind: PlaceKind) =>
  leadsTo(kind, z.string().regex(/^[A-Za-z0-9._-]{1,255}$/, 'must be the name of a systemd credential'));
/** A program by its absolute path, and its arguments. */
export const program = (kind: PlaceKind) =>
  leadsTo(kind, z.array(z.string().min(1).max(4096)).min(1).max(64));

/** One path as one lastmile.yaml has it. */
export interface Place {
  readonly kind: PlaceKind;
  /** Where it stands: `tokens[0].pin.file`; empty for the file itself. */
  readonly key: string;
  readonly yaml: YamlPath;
  /** Absolute. */
  readonly path: string;
}

/** Where systemd puts credentials when the environment does not say (systemd.exec(5)). */
const CREDENTIALS = '/run/credentials';

export function credentialFile(name: string): string {
  return resolve(process.env['CREDENTIALS_DIRECTORY'] ?? CREDENTIALS, name);
}

/** All places of a document that `schema` has accepted, in its order. `directory`: where relative paths start. */
export function placesOf(schema: z.ZodType, document: unknown, directory: string): readonly Place[] {
  return [...marked(schema, document, [])].flatMap(({ kind, value, yaml }): Place[] => {
    const place = (path: string, at: YamlPath = yaml): Place => ({ kind, key: keyOf(at), yaml: at, path });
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
        // The module reads relative ones where its worker stands.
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

/** Every text of a schema and what it leads to, for the test that none is forgotten. Lists show as `[]`. */
export function* textsOf(
  schema: z.ZodType,
  path = '',
): Generator<{ readonly path: string; readonly kind: PlaceKind | undefined }> {
  const kind = placeKinds.get(schema)?.kind;
  if (kind !== undefined || schema instanceof z.ZodString) yield { path, kind };
  else if (schema instanceof z.ZodObject) {
    for (const [name, inner] of Object.entries(schema.shape)) {
      yield* textsOf(inner as z.ZodType, path === '' ? name : `${path}.${name}`);
    }
  } else if (schema instanceof z.ZodArray) yield* textsOf(schema.element as z.ZodType, `${path}[]`);
  else if (schema instanceof z.ZodRecord) yield* textsOf(schema.valueType as z.ZodType, `${path}{}`);
  else if (inside(schema) !== undefined) yield* textsOf(inside(schema) as z.ZodType, path);
  else if (!isPlain(schema)) throw new Error(`${path}: a schema of a kind that nobody has looked at`);
}

function* marked(
  schema: z.ZodType,
  value: unknown,
  yaml: YamlPath,
): Generator<{ readonly kind: PlaceKind; readonly value: unknown; readonly yaml: YamlPath }> {
  if (value === undefined) return;
  const kind = placeKinds.get(schema)?.kind;
  if (kind !== undefined) yield { kind, value, yaml };
  else if (schema instanceof z.ZodObject) {
    for (const [name, inner] of Object.entries(schema.shape))
      yield* marked(inner as z.ZodType, (value as Readonly<Record<string, unknown>>)[name], [...yaml, name]);
  } else if (schema instanceof z.ZodArray) {
    for (const [i, element] of (value as readonly unknown[]).entries())
      yield* marked(schema.element as z.ZodType, element, [...yaml, i]);
  } else {
    const inner = inside(schema);
    if (inner !== undefined) yield* marked(inner, value, yaml);
  }
}

/** What an optional, defaulted or transformed value is in the file. */
function inside(schema: z.ZodType): z.ZodType | undefined {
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

/** `['tokens', 0, 'pin', 'file']` as people write it: `tokens[0].pin.file`. */
function keyOf(path: YamlPath): string {
  return path
    .map((part, i) => (typeof part === 'number' ? `[${part}]` : i === 0 ? part : `.${part}`))
    .join('');
}
