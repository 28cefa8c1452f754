/**
 * Handles a setting that should be the path of a secret, but may hold PEM text or the secret itself.
 *
 * The Go, Java and Python libraries have the same rule. deploy/clients/secret-paths.json has the cases for all four.
 */

import { existsSync } from 'node:fs';
import { isAbsolute, resolve } from 'node:path';
import { decodePem, InputFileError } from '../../base/decode.ts';
import { withJsonMistake } from '../../base/pasted.ts';
import { readPemFile, readPemFileSync, readText, readTextSync } from './read-file.ts';

export const NOT_SHOWN = '<not shown: it may be a secret>';
/** Follows the name of a setting for which `isMisplacedSecret` or `isDocument` is true. */
export const NAMES_NO_FILE =
  'names no file, and is not shown because it may be a secret: give the path of a file, such as ./NAME';

const PEM_HEADER = /-----BEGIN [A-Z0-9 ]+-----/;
/** Parts of PEM, JSON, URLs, connection strings and padded base64. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: a line break marks content
const CONTENT = /[\x00-\x1f"=]|:\/\/|-----/;
const FILE_EXTENSION =
  /\.(pem|key|crt|cer|cert|der|p8|pk8|p12|pfx|pub|asc|gpg|jwk|jwt|json|yaml|yml|txt|pin|pass|token)$/;
const ROOTED_PATH = /^(\.\.?|~|\$\{?[A-Z_]+\}?|\/[A-Z]?[a-z][a-z0-9._-]+)\//;
const LOWER_CASE_PATH = /^([a-z._][a-z0-9._-]*)?(\/[a-z0-9._-]+)+$/;
const USUAL_FILE_NAME =
  /^((hsm|so|sa|id|tls|svid|client|broker)[-_])?(pin|token|key|jwt|cert|bundle|rsa|ecdsa|ed25519)(file|[-_]?[a-z0-9])?$/;
/** As in rsync, this separates a base directory from the path as it was written. It does not change the file. */
const WRITTEN_PART = '/./';

export function isPemText(value: string): boolean {
  return PEM_HEADER.test(value);
}

/** True for PEM or a JSON object, which no setting can mean as a path. */
export function isDocument(value: string): boolean {
  return isPemText(value) || /\{\s*"/.test(value);
}

function looksRandom(text: string): boolean {
  if (/[A-Za-z0-9]{24}/.test(text)) return true;
  return text.length >= 32 && /[a-z]/.test(text) && /[A-Z]/.test(text);
}

/** A PIN or a password can be any word, so a value needs a positive sign of being a path. */
export function looksLikePath(value: string): boolean {
  if (CONTENT.test(value)) return false;
  if (FILE_EXTENSION.test(value)) return true;
  if (looksRandom(value.slice(value.lastIndexOf('/') + 1))) return false;
  return [ROOTED_PATH, LOWER_CASE_PATH, USUAL_FILE_NAME].some((shape) => shape.test(value));
}

/** True if a message may quote this name of a profile, a variable or a setting. */
export function looksLikeName(value: string): boolean {
  return !CONTENT.test(value) && !looksRandom(value);
}

/** True if a message may quote this name of a systemd credential. A number is probably a PIN. */
export function looksLikeCredential(name: string): boolean {
  return looksLikeName(name) && !/^\d{4,}$/.test(name);
}

export function shownName(value: string): string {
  return looksLikeName(value) ? value : NOT_SHOWN;
}

/** True if `value` neither looks like a path nor names a file in `base`. */
export function isMisplacedSecret(base: string, value: string): boolean {
  return !looksLikePath(value) && !existsSync(resolve(base, value));
}

/** Makes a path absolute. A secret would then look like a path, so it is marked for `shownPath`. */
export function resolveSecretPath(base: string, value: string): string {
  if (!isMisplacedSecret(base, value)) return resolve(base, value);
  return marked(base, value);
}

function marked(base: string, value: string): string {
  return isAbsolute(value) ? value : `${resolve(base)}${WRITTEN_PART}${value}`;
}

/** Like `resolveSecretPath`, but keeps PEM text. A client creates its key file, so even a file's name may be a secret. */
export function resolvePemSource(base: string, value: string): string {
  if (isPemText(value)) return value;
  return looksLikePath(value) ? resolve(base, value) : marked(base, value);
}

/** Removes the base directory from a path that `resolveSecretPath` has marked. */
export function writtenPart(path: string): string {
  const mark = path.startsWith('/') ? path.indexOf(WRITTEN_PART) : -1;
  return mark < 0 ? path : path.slice(mark + WRITTEN_PART.length);
}

/** Returns what a message may say in place of `source`. */
export function shownPath(source: string): string {
  // JavaScript callers also pass a Buffer or a URL.
  const text = String(source);
  if (isPemText(text)) return text.trim().includes('\n') ? '<PEM text>' : '<PEM text without line breaks>';
  return looksLikePath(writtenPart(text)) ? text : NOT_SHOWN;
}

/** Returns an error that is safe to show. A system error has the path in its message, its stack and its properties. */
export function withoutSecretPath(error: unknown, path: string): unknown {
  const shown = shownPath(path);
  if (shown === path) return error;
  if (error instanceof InputFileError) return new InputFileError(error.message.replace(path, shown));
  const { code = 'error' } = error as NodeJS.ErrnoException;
  return Object.assign(new Error(`${code}: ${shown}`), { code });
}

/** Like `readText`, with errors that are safe to show. */
export async function readSecretFile(path: string, maxBytes?: number): Promise<string> {
  try {
    return await readText(path, maxBytes);
  } catch (error) {
    throw withoutSecretPath(error, path);
  }
}

export function readSecretFileSync(path: string): string {
  try {
    return readTextSync(path);
  } catch (error) {
    throw withoutSecretPath(error, path);
  }
}

/** Like `readPemFile`, with errors that are safe to show. `source` may be the PEM text itself. */
export async function readPemSource(source: string, maxBytes?: number): Promise<string> {
  if (isPemText(source)) return readPemSourceSync(source);
  try {
    return await readPemFile(source, maxBytes);
  } catch (error) {
    throw withoutSecretPath(error, source);
  }
}

export function readPemSourceSync(source: string): string {
  if (isPemText(source)) return decodePem(Buffer.from(source), shownPath(source));
  try {
    return readPemFileSync(source);
  } catch (error) {
    throw withoutSecretPath(error, source);
  }
}

export function pemSourceExists(source: string): boolean {
  return isPemText(source) || existsSync(source);
}

/** Like `JSON.parse`, whose error would quote the text around the fault. @throws SyntaxError */
export function parseSecretJson(text: string): ReturnType<typeof JSON.parse> {
  try {
    return JSON.parse(text);
  } catch (error) {
    const [position = ''] = / \(line \d+ column \d+\)$/.exec((error as Error).message) ?? [];
    throw new SyntaxError(withJsonMistake(`invalid syntax${position}`, text));
  }
}

/** Removes keys and tokens from a parser's complaint about a command line, such as the words of an unquoted key. */
export function withoutSecretArguments(message: string, args: readonly string[]): string {
  const pemStart = args.findIndex((word) => word.includes('-----BEGIN'));
  const pemEnd = args.findLastIndex((word) => word.includes('-----END'));
  const isPartOfPem = (index: number): boolean => pemStart >= 0 && index >= pemStart && index <= pemEnd;
  return args
    .map((word) => word.replace(/^--\w[\w-]*=/, ''))
    .filter((word, index) => isPartOfPem(index) || isDocument(word) || /^eyJ[\w-]+\./.test(word))
    .filter((word) => word.length >= 4)
    .sort((a, b) => b.length - a.length)
    .reduce((text, word) => text.replaceAll(word, NOT_SHOWN), message)
    .replace(/(?<=nknown option '--\w[\w-]*=).*(?=')/s, NOT_SHOWN);
}
