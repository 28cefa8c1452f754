/** Reads the files and digests that the options of `audit find` name. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { inputName } from '../../../common/text/input-name.ts';
import { KeptStream } from '../../../evidence/find/file-bytes.ts';
import type { SearchItem } from '../../../evidence/find/search-item.ts';
import {
  MAX_SIGNATURE_FILE_BYTES,
  mayHaveOtherBlocks,
  ofContent,
  ofDigests,
  ofOpenFile,
  signatureItems,
  signerItems,
} from '../../../evidence/find/search-items.ts';
import { bytesOf, MIB } from '../../../evidence/find/signed-files/reader.ts';
import { signedFileIn } from '../../../evidence/find/signed-files/signed-file.ts';
import { parseGivenDigest } from '../../../evidence/proof/given-digest.ts';
import { digestBytes } from '../../../evidence/query/digests.ts';
import { openInput, readInput, readTextInput } from '../../input/files.ts';
import { type ListFlags, type ListKind, parseList } from '../../input/list.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';
import { isRegularFile, MAX_PIPE_BYTES, signedFileAt, withFile } from './input-file.ts';

interface SearchItemFlags extends ListFlags {
  readonly signature?: readonly string[];
  readonly file?: readonly string[];
  readonly digest?: readonly string[];
  readonly digests?: readonly string[];
}

const IMAGE_PREFIX = /^[^\s@]+@(?=sha\d+:)/;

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

async function ofFile(context: CliContext, file: string): Promise<SearchItem> {
  if (await isRegularFile(context, file)) {
    return await withFile(context, file, (handle) => ofOpenFile(file, handle));
  }
  const kept = new KeptStream(MAX_PIPE_BYTES);
  return await ofContent(file, openInput(context, file), kept, kept);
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
