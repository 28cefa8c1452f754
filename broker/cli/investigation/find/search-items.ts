/** Converts the arguments of `audit find` to the digests that the audit log records. */

import { createHash, hash } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import { lastmileLine } from '../../../base/command-hint.ts';
import { InputFileError } from '../../../base/decode.ts';
import { ByteSource } from '../../../client/envelope/byte-source.ts';
import { MAX_CIPHERTEXT_BYTES } from '../../../client/envelope/envelope.ts';
import { descriptorChunks } from '../../../client/envelope/reused-chunks.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { type StoredRows, storedValueOf } from '../../../evidence/find/reads/stored-value.ts';
import type { SearchItem } from '../../../evidence/find/search-item.ts';
import { digestsOf, signaturesIn } from '../../../evidence/find/signature-file.ts';
import { bytesOf, type FileBytes, MIB } from '../../../evidence/find/signed-files/reader.ts';
import {
  CMS_TEXT,
  filePath,
  MAX_SIGNATURES,
  type SignedFile,
  signedFileIn,
  verifyCommand,
} from '../../../evidence/find/signed-files/signed-file.ts';
import { parseGivenDigest } from '../../../evidence/proof/given-digest.ts';
import { digestBytes } from '../../../evidence/query/digests.ts';
import { sha256Text } from '../../../keys/algorithms.ts';
import { inputName, openInput, readInput, readTextInput } from '../../input/files.ts';
import { type ListFlags, type ListKind, parseList } from '../../input/list.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';
import { bytesAt, isRegularFile, KeptStream, MAX_PIPE_BYTES, signedFileAt, withFile } from './input-file.ts';
import { storedRowsIn } from './reads/stored-rows.ts';

interface SearchItemFlags extends ListFlags {
  readonly signature?: readonly string[];
  readonly file?: readonly string[];
  readonly digest?: readonly string[];
  readonly digests?: readonly string[];
}

const IMAGE_PREFIX = /^[^\s@]+@(?=sha\d+:)/;

const HASHES: readonly string[] = ['sha256', 'sha384', 'sha512'];
const MAX_SIGNATURE_FILE_BYTES = 4 * MIB;

/** @throws CliError with exit code 2 for invalid input, or if no item is given */
export async function readSearchItems(context: CliContext, flags: SearchItemFlags): Promise<SearchItem[]> {
  const parts: SearchItem[][] = [
    (flags.digest ?? []).map((text) => ofDigests(text, [parsedDigest(text, '--digest')])),
  ];
  for (const file of flags.signature ?? []) parts.push(await ofSignatures(context, file));
  for (const file of flags.file ?? []) parts.push([await ofFile(context, file)]);
  for (const file of flags.digests ?? [])
    parts.push(ofList(inputName(file), await readTextInput(context, file, 256 * MIB), flags));
  const sought = parts.flat();
  if (sought.length === 0)
    throw new CliError(EXIT.usage, 'nothing to look for', {
      advice: 'give --signature, --file, --digest or --digests',
    });
  return sought;
}

/** Returns the `input.sha256` that an entry would have: a SHA-256 digest itself, or the SHA-256 of a longer digest. */
function asInput(digest: Buffer): string {
  return digest.length === 32 ? digest.toString('base64url') : sha256Text(digest);
}

function ofDigests(name: string, digests: readonly Buffer[]): SearchItem {
  const input = digests.map(asInput);
  return {
    name,
    isSignature: false,
    input,
    output: input,
    artifact: digests.map((digest) => digest.toString('hex')),
  };
}

async function ofSignatures(context: CliContext, file: string): Promise<SearchItem[]> {
  const isRegular = await isRegularFile(context, file);
  const piped = isRegular ? undefined : await readInput(context, file, MAX_PIPE_BYTES);
  const signed = piped ? signedFileIn(bytesOf(piped)) : await signedFileAt(context, file);
  if (signed !== undefined && !mayHaveOtherBlocks(signed)) return signerItems(signed, file);
  const bytes = piped ?? (await readInput(context, file, signed ? MAX_PIPE_BYTES : MAX_SIGNATURE_FILE_BYTES));
  if (signed === undefined && bytes.length > MAX_SIGNATURE_FILE_BYTES) {
    throw new CliError(EXIT.usage, `${inputName(file)} is larger than ${MAX_SIGNATURE_FILE_BYTES} bytes`);
  }
  const leftOut: string[] = [];
  const signatures = signatureItems(bytes, file, (item) => leftOut.push(item));
  if (signatures.length === 0)
    throw new CliError(EXIT.usage, `${file} is not a signature, JWS, DSSE envelope, certificate or CRL`, {
      advice: 'for a file that was signed, give --file',
    });
  for (const item of leftOut)
    await write(context.stderr, `warning: ${printable(file)}: ${item} has no signature and is skipped\n`);
  return signatures;
}

function signatureItems(bytes: Buffer, file: string, onLeftOut: (item: string) => void): SearchItem[] {
  const signed = signedFileIn(bytesOf(bytes));
  if (signed === undefined) return plainItems(bytes, file, onLeftOut);
  const others = mayHaveOtherBlocks(signed) ? plainItems(bytes, file, onLeftOut) : [];
  if (others.length > 0 && signed.signatures.length === 0) return others;
  return [...signerItems(signed, file), ...others];
}

/** PEM may have certificates beside its CMS blocks. */
function mayHaveOtherBlocks({ format, signatures, problem }: SignedFile): boolean {
  if (format !== CMS_TEXT || problem !== undefined) return false;
  return signatures.every(({ verifier }) => verifier === 'cms PEM');
}

function plainItems(bytes: Buffer, file: string, onLeftOut?: (item: string) => void): SearchItem[] {
  const signatures = signaturesIn(bytes, inputName(file), onLeftOut);
  return signatures.map(({ digests, content, isOpaque }, i) => {
    const name = signatures.length === 1 ? file : `${file}, signature ${i + 1}`;
    return {
      name,
      isSignature: true,
      ...(isOpaque && { doubt: `${name} has an unknown format: extract the signature from it` }),
      input: content === undefined ? [] : HASHES.map((one) => asInput(hash(one, content, 'buffer'))),
      output: digests,
      artifact: [],
    };
  });
}

/** Returns an item for each signer, and one that matches nothing if the file has none or is not fully readable. */
function signerItems(signed: SignedFile, file: string): SearchItem[] {
  const { format, signatures, problem } = signed;
  const empty = { name: file, isSignature: true, input: [], output: [], artifact: [] };
  const items = signatures.map(
    (signature, i): SearchItem => ({
      ...empty,
      name: signatures.length === 1 ? file : `${file}, signature ${i + 1} (${signature.place})`,
      output: signature.forms.flatMap(digestsOf),
      verifyWith: verifyCommand(signature, file),
    }),
  );
  if (problem !== undefined) return [...items, { ...empty, doubt: unreadableText(signed, file) }];
  if (items.length > 0) return items;
  return [
    { ...empty, doubt: `${file} is ${format} without a signature: give its detached signature, or --file` },
  ];
}

function unreadableText({ format, problem }: SignedFile, file: string): string {
  return `${file} is ${format}, and its signatures could not all be read: ${problem}`;
}

async function ofFile(context: CliContext, file: string): Promise<SearchItem> {
  if (await isRegularFile(context, file)) {
    return await withFile(context, file, (handle) => ofOpenFile(file, handle));
  }
  const kept = new KeptStream(MAX_PIPE_BYTES);
  return await ofContent(file, openInput(context, file), kept, kept);
}

/** Reads a regular file of any size, as `--file` does. */
export async function ofOpenFile(name: string, handle: FileHandle): Promise<SearchItem> {
  const source = new ByteSource(descriptorChunks(handle.fd, 0));
  return await ofContent(name, source, await bytesAt(handle));
}

/**
 * Searches for the file's digests, and for the signatures and ciphertexts inside it, so that it is not called foreign.
 * @param bytes read only after `source` has ended
 */
async function ofContent(
  name: string,
  source: ByteSource,
  bytes: FileBytes,
  kept?: KeptStream,
): Promise<SearchItem> {
  const hashes = HASHES.map((algorithm) => createHash(algorithm));
  const take = (chunk: Uint8Array): void => {
    for (const one of hashes) one.update(chunk);
    kept?.add(Buffer.from(chunk));
  };
  const next = async (): Promise<Buffer | undefined> => {
    const chunk = await source.read(MIB);
    take(chunk);
    return chunk.length === 0 ? undefined : chunk;
  };
  const start = await source.peek(MAX_CIPHERTEXT_BYTES);
  const stored = await storedValueOf(start);
  const { rows, nulls, doubt }: StoredRows =
    stored === undefined ? await storedRowsIn(name, start, next) : {};
  await source.lendRest(take);
  const item = ofDigests(
    name,
    hashes.map((one) => one.digest()),
  );
  if (stored !== undefined) return { ...item, stored };
  if (rows !== undefined) return { ...item, rows, nulls };
  return { ...item, doubt, ...embeddedSignatures(bytes, name) };
}

type Embedded = Pick<SearchItem, 'embedded' | 'verifyWith' | 'signatures' | 'doubt'>;

function embeddedSignatures(bytes: FileBytes, file: string): Embedded {
  const signed = signedFileIn(bytes);
  if (signed === undefined) return documentSignatures(bytes, file);
  const [first] = signed.signatures;
  return {
    embedded: signed.signatures.flatMap(({ forms }) => forms.flatMap(digestsOf)),
    ...(first && { verifyWith: verifyCommand(first, file) }),
    ...(signed.problem !== undefined && { doubt: unreadableText(signed, file) }),
  };
}

/** Covers the other files that `--signature` reads: signatures, JWS, DSSE, certificates, CRLs and clear-signed text. */
function documentSignatures(bytes: FileBytes, file: string): Embedded {
  if (bytes.size > MAX_SIGNATURE_FILE_BYTES) return {};
  try {
    const signatures = plainItems(bytes.read(0, bytes.size), file);
    if (signatures.length === 0) return {};
    if (signatures.length > MAX_SIGNATURES) return manySignatures(signatures, file);
    const verifyWith = lastmileLine`audit find --signature ${filePath(file)}`;
    return { embedded: signatures.flatMap(({ output }) => output), verifyWith, signatures };
  } catch (error) {
    // Any file may be signed content, also one that looks like a damaged document.
    if (error instanceof CliError || error instanceof InputFileError) return {};
    throw error;
  }
}

/** Any list of long words could be signatures, but only a document has content. */
function manySignatures(signatures: readonly SearchItem[], file: string): Embedded {
  if (signatures.every(({ input }) => input.length === 0)) return {};
  return {
    doubt: `${file} has over ${MAX_SIGNATURES} signatures, which were not searched for: give it as --signature`,
  };
}

const isDigest = (text: string): boolean => digestBytes(text.replace(IMAGE_PREFIX, '')) !== undefined;

const DIGESTS: ListKind = {
  isColumn: (key) => /^(?:sha\d*(?:sum|digest|hash)?|digest|hash|checksum)s?$/.test(key),
  isValue: isDigest,
  // A line of `sha256sum`, with or without `--tag`, or of `openssl dgst`.
  wholeLine: (line) => {
    const {
      name,
      digest = '',
      gap,
    } = (
      /^\\?SHA[\d-]+ ?\((?<name>.*)\) ?= (?<digest>\S+)$/s.exec(line) ??
      /^\\?(?<digest>\S+)(?<gap>\s*\*?)(?<name>.*)$/s.exec(line)
    )?.groups ?? {};
    // In a content-addressed store a file's name is a digest too, but sha256sum puts two characters before it.
    const isSeries = gap?.length === 1 && name!.split(/\s+/).every(isDigest);
    return isDigest(digest) && !isSeries ? { value: digest, label: name?.replace(/^#\s.*/, '') } : undefined;
  },
};

function ofList(file: string, text: string, flags: ListFlags): SearchItem[] {
  const sought = parseList(text, file, DIGESTS, flags).map(({ value, label, where }) =>
    ofDigests(label || value, [parsedDigest(value, where)]),
  );
  // An empty list may come from a broken pipe, and must not look like success.
  if (sought.length === 0) throw new CliError(EXIT.usage, `${file} has no digests`);
  return sought;
}

function parsedDigest(text: string, where: string): Buffer {
  // The gate's parser, so that both accept the same image references.
  if (text.includes('@')) return parseGivenDigest(text).digest;
  const digest = digestBytes(text);
  if (digest !== undefined) return digest;
  throw new CliError(EXIT.usage, `${where}: not a SHA-256, SHA-384 or SHA-512 in hex or base64`, {
    advice: 'for an image, give IMAGE@sha256:HEX',
  });
}
