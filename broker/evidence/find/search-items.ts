/** Converts files, signatures and digests to the digests that the audit log records. */

import { createHash, hash } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import { lastmileLine } from '../../base/command-hint.ts';
import { InputFileError } from '../../base/decode.ts';
import { ByteSource } from '../../client/envelope/byte-source.ts';
import { MAX_CIPHERTEXT_BYTES } from '../../client/envelope/envelope.ts';
import { descriptorChunks } from '../../client/envelope/reused-chunks.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import { inputName } from '../../common/text/input-name.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import { bytesAt, type KeptStream } from './file-bytes.ts';
import { storedRowsIn } from './reads/stored-rows.ts';
import { type StoredRows, storedValueOf } from './reads/stored-value.ts';
import type { SearchItem } from './search-item.ts';
import { digestsOf, signaturesIn } from './signature-file.ts';
import { bytesOf, type FileBytes, MIB } from './signed-files/reader.ts';
import {
  CMS_TEXT,
  filePath,
  MAX_SIGNATURES,
  type SignedFile,
  signedFileIn,
  verifyCommand,
} from './signed-files/signed-file.ts';

const HASHES: readonly string[] = ['sha256', 'sha384', 'sha512'];
export const MAX_SIGNATURE_FILE_BYTES = 4 * MIB;

/** Returns the `input.sha256` that an entry would have: a SHA-256 digest itself, or the SHA-256 of a longer digest. */
function asInput(digest: Buffer): string {
  return digest.length === 32 ? digest.toString('base64url') : sha256Text(digest);
}

export function ofDigests(name: string, digests: readonly Buffer[]): SearchItem {
  const input = digests.map(asInput);
  return {
    name,
    isSignature: false,
    input,
    output: input,
    artifact: digests.map((digest) => digest.toString('hex')),
  };
}

export function signatureItems(bytes: Buffer, file: string, onLeftOut: (item: string) => void): SearchItem[] {
  const signed = signedFileIn(bytesOf(bytes));
  if (signed === undefined) return plainItems(bytes, file, onLeftOut);
  const others = mayHaveOtherBlocks(signed) ? plainItems(bytes, file, onLeftOut) : [];
  if (others.length > 0 && signed.signatures.length === 0) return others;
  return [...signerItems(signed, file), ...others];
}

/** PEM may have certificates beside its CMS blocks. */
export function mayHaveOtherBlocks({ format, signatures, problem }: SignedFile): boolean {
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
export function signerItems(signed: SignedFile, file: string): SearchItem[] {
  const { format, signatures, problem } = signed;
  const empty = { name: file, isSignature: true, input: [], output: [], artifact: [] };
  const items = signatures.map((signature, i): SearchItem => {
    const digests = signature.forms.flatMap(digestsOf);
    // Anyone can copy a signature into another package. A detached CMS file has no content to replace.
    const isWholeFile = signature.verifier.startsWith('cms ') && signature.isDetached === true;
    return {
      ...empty,
      name: signatures.length === 1 ? file : `${file}, signature ${i + 1} (${signature.place})`,
      ...(isWholeFile ? { output: digests } : { embedded: digests }),
      verifyWith: verifyCommand(signature, file),
    };
  });
  if (problem !== undefined) return [...items, { ...empty, doubt: unreadableText(signed, file) }];
  if (items.length > 0) return items;
  return [
    { ...empty, doubt: `${file} is ${format} without a signature: give its detached signature, or --file` },
  ];
}

function unreadableText({ format, problem }: SignedFile, file: string): string {
  return `${file} is ${format}, and its signatures could not all be read: ${problem}`;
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
export async function ofContent(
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
