/** What `audit find` is asked about, as the digests by which the log would know it. */

import { createHash, hash } from 'node:crypto';
import { sha256Text } from '../../../keys/algorithms.ts';
import { openInput, readAtMost } from '../../input/files.ts';
import { type CliContext, CliError, EXIT } from '../../shared/context.ts';
import { digestBytes } from '../query/digests.ts';
import { signaturesIn } from './signature-file.ts';

/** Values of the dimensions of the same names. */
export interface Sought {
  readonly name: string;
  /** Only its own digest shows that a signature was made here; `input` is then what it claims to be over. */
  readonly isSignature: boolean;
  readonly input: readonly string[];
  readonly output: readonly string[];
  readonly artifact: readonly string[];
}

export interface SoughtFlags {
  readonly signature?: readonly string[];
  readonly file?: readonly string[];
  readonly digest?: readonly string[];
  readonly digests?: readonly string[];
}

const HASHES = ['sha256', 'sha384', 'sha512'];
const MIB = 1024 * 1024;

/** @throws CliError with exit code 2, also when there is nothing to look for */
export async function readSought(context: CliContext, flags: SoughtFlags): Promise<Sought[]> {
  const parts: Sought[][] = [
    (flags.digest ?? []).map((text) => ofDigests(text, [parsedDigest(text, '--digest')])),
  ];
  for (const file of flags.signature ?? []) parts.push(ofSignatures(file, await read(context, file, 4)));
  for (const file of flags.file ?? []) parts.push([ofDigests(file, await digestsOfFile(context, file))]);
  for (const file of flags.digests ?? [])
    parts.push(ofList(file, (await read(context, file, 256)).toString()));
  const sought = parts.flat();
  if (sought.length === 0)
    throw new CliError(EXIT.usage, 'nothing to look for', {
      advice: 'give --signature, --file, --digest or --digests',
    });
  return sought;
}

function read(context: CliContext, file: string, maxMib: number): Promise<Buffer> {
  return readAtMost(openInput(context, file), maxMib * MIB, `${file} is larger than ${maxMib} MiB`);
}

/** `input.sha256` is the digest itself where the algorithm hashes with SHA-256, otherwise the SHA-256 of what was sent. */
function asInput(digest: Buffer): string {
  return digest.length === 32 ? digest.toString('base64url') : sha256Text(digest);
}

function ofDigests(name: string, digests: readonly Buffer[]): Sought {
  const input = digests.map(asInput);
  return {
    name,
    isSignature: false,
    input,
    output: input,
    artifact: digests.map((digest) => digest.toString('hex')),
  };
}

function ofSignatures(file: string, bytes: Buffer): Sought[] {
  const signatures = signaturesIn(bytes);
  if (signatures.length === 0)
    throw new CliError(EXIT.usage, `${file} is no signature, JWS, DSSE envelope, certificate or CRL`, {
      advice: 'for a file that was signed, give --file',
    });
  return signatures.map(({ digests, content }, i) => ({
    name: signatures.length === 1 ? file : `${file}, signature ${i + 1}`,
    isSignature: true,
    input: content === undefined ? [] : HASHES.map((name) => asInput(hash(name, content, 'buffer'))),
    output: digests,
    artifact: [],
  }));
}

/** Lines of `sha256sum`, with or without `--tag`, or bare digests. Empty lines and comments are passed over, and nothing else. */
function ofList(file: string, text: string): Sought[] {
  const sought = text.split('\n').flatMap((whole, i) => {
    const line = whole.trim().replace(/^\\/, '');
    if (line === '' || line.startsWith('#')) return [];
    const match =
      /^SHA[\d-]+ ?\((?<name>.*)\) ?= (?<digest>\S+)$/s.exec(line) ??
      /^(?<digest>\S*)\s*\*?(?<name>.*)$/s.exec(line)!;
    const { name, digest = '' } = match.groups!;
    return [ofDigests(name || digest, [parsedDigest(digest, `${file}:${i + 1}`)])];
  });
  // Of a pipe that broke: nothing must not read as all is well.
  if (sought.length === 0) throw new CliError(EXIT.usage, `${file} has no digests`);
  return sought;
}

function parsedDigest(text: string, where: string): Buffer {
  const digest = digestBytes(text);
  if (digest === undefined)
    throw new CliError(EXIT.usage, `${where}: not a SHA-256, SHA-384 or SHA-512 in hex or base64`);
  return digest;
}

async function digestsOfFile(context: CliContext, file: string): Promise<Buffer[]> {
  const source = openInput(context, file);
  const hashes = HASHES.map((name) => createHash(name));
  for (let chunk = await source.read(MIB); chunk.length > 0; chunk = await source.read(MIB))
    for (const one of hashes) one.update(chunk);
  return hashes.map((one) => one.digest());
}
