/** Recognises files that carry their own signatures, and extracts those of the signers. It verifies nothing. */

import { shellWord } from '../../../base/command-hint.ts';
import { decodeLossily, InputFileError } from '../../../base/decode.ts';
import { cmsFileSignatures, cmsTextSignatures, isCms } from './cms.ts';
import { archiveSignatures } from './jar-apk.ts';
import { msiSignatures } from './msi.ts';
import { isPe, peSignatures } from './pe.ts';
import { type FileBytes, readRange, type SignerSignature, UnreadableError } from './reader.ts';
import { rpmSignatures } from './rpm.ts';
import { exactZipEnd } from './zip.ts';

export interface SignedFile {
  /** With its article: `an rpm package`. */
  readonly format: string;
  readonly signatures: readonly SignerSignature[];
  /** Why the file may have further signatures. */
  readonly problem?: string;
}

/** A format is recognised by this much of each end of the file. */
export const END_BYTES: number = 128 * 1024;
export const CMS_TEXT = 'CMS in text form';
export const MAX_SIGNATURES = 64;

interface Ends {
  readonly head: Buffer;
  readonly tail: Buffer;
}

interface Format {
  readonly name: string;
  readonly matches: (ends: Ends) => boolean;
  /** Absent if the format is only recognised. */
  readonly read?: (file: FileBytes) => Iterable<SignerSignature>;
}

const startsWith =
  (...magics: readonly string[]) =>
  ({ head }: Ends): boolean =>
    magics.some((hex) => head.toString('hex', 0, 16).startsWith(hex));

const FORMATS: readonly Format[] = [
  { name: 'CMS', matches: ({ head }) => isCms(head), read: cmsFileSignatures },
  { name: 'an rpm package', matches: startsWith('edabeedb'), read: rpmSignatures },
  { name: 'a Windows executable', matches: ({ head }) => isPe(head), read: peSignatures },
  { name: 'an MSI or other compound file', matches: startsWith('d0cf11e0a1b11ae1'), read: msiSignatures },
  { name: 'a ZIP archive', matches: isZip, read: archiveSignatures },
  { name: CMS_TEXT, matches: isCmsText, read: cmsTextSignatures },
  { name: 'a signed cabinet', matches: (ends) => startsWith('4d53434600000000')(ends) && hasReserve(ends) },
  {
    name: 'a signed script',
    matches: ({ tail }) => /SIG (?:# |'' |\*\* )?End signature block\W*$/.test(ascii(tail)),
  },
  {
    name: 'a signed kernel module',
    matches: ({ tail }) => ascii(tail).endsWith('~Module signature appended~\n'),
  },
  { name: 'a signed PDF', matches: (ends) => startsWith('255044462d')(ends) && hasText(ends, '/ByteRange') },
  {
    name: 'a signed Debian package',
    matches: (ends) => startsWith('213c617263683e')(ends) && hasText(ends, '_gpg'),
  },
  { name: 'a Mach-O program', matches: startsWith('cffaedfe', 'cefaedfe', 'cafebabe0000000') },
  { name: 'a macOS installer', matches: startsWith('78617221001c') },
  { name: 'a macOS disk image', matches: ({ tail }) => tail.subarray(-512).indexOf('koly\0\0\0\x04') === 0 },
];

/** Returns undefined for a file in no such format. A damaged file has a `problem`. */
export function signedFileIn(file: FileBytes): SignedFile | undefined {
  const length = Math.min(file.size, END_BYTES);
  const ends = { head: readRange(file, 0, length), tail: readRange(file, file.size - length, length) };
  // A file can have two formats, such as an unsigned launcher that ends in a signed JAR.
  const readings = FORMATS.filter(({ matches }) => matches(ends)).map((format) => readAs(format, file));
  const signed = readings.find(({ signatures }) => signatures.length > 0);
  return signed ?? readings.find(({ problem }) => problem !== undefined) ?? readings[0];
}

function readAs({ name: format, read }: Format, file: FileBytes): SignedFile {
  const signatures: SignerSignature[] = [];
  if (read === undefined) return { format, signatures, problem: 'this format is not supported' };
  try {
    for (const signature of read(file)) {
      if (signatures.length === MAX_SIGNATURES) {
        throw new UnreadableError(`it has over ${MAX_SIGNATURES} signatures`);
      }
      signatures.push(signature);
    }
    return { format, signatures };
  } catch (error) {
    // Buffer throws a RangeError for a field beyond the end of a structure.
    if (error instanceof RangeError) return { format, signatures, problem: 'it is cut off or damaged' };
    if (!(error instanceof UnreadableError || error instanceof InputFileError)) throw error;
    return { format, signatures, problem: error.message };
  }
}

/** Returns the format's own command that checks the content. Words in capitals are for the user to fill in. */
export function verifyCommand({ verifier, isDetached }: SignerSignature, path: string): string {
  const file = shellWord(filePath(path));
  // Without their last parts, the commands for a JAR and an rpm accept a file that they consider unsigned.
  if (verifier === 'jar') {
    return `jarsigner -verify -strict -keystore TRUSTSTORE ${file} | grep -Fx 'jar verified.'`;
  }
  if (verifier === 'apk') return `apksigner verify --print-certs ${file}`;
  if (verifier === 'authenticode') return `osslsigncode verify -CAfile CA -in ${file}`;
  if (verifier === 'rpm') return `rpmkeys --checksig --verbose --define '_pkgverify_level all' ${file}`;
  const form = verifier.slice('cms '.length);
  const binary = form === 'SMIME' ? '' : ' -binary';
  const content = isDetached ? ' -content CONTENT' : '';
  return `openssl cms -verify${binary} -inform ${form} -in ${file}${content} -CAfile CA -purpose any -out /dev/null`;
}

/** Returns a path that no program takes for an option, or a placeholder if it cannot be printed safely. */
export function filePath(path: string): string {
  // Output escapes control characters, and rpm may expand a macro even inside quotes.
  if (path === '-' || /[\p{C}%]/u.test(path)) return 'FILE';
  return /^[-@]/.test(path) ? `./${path}` : path;
}

/** An archive may follow a launch script, or the header of a Java module. */
function isZip({ head, tail }: Ends): boolean {
  const entry = head.indexOf('PK\x03\x04');
  if (entry === 0 || exactZipEnd(tail) !== undefined) return true;
  return entry > 0 && startsWith('2321', '4a4d0100')({ head, tail });
}

function isCmsText({ head }: Ends): boolean {
  const text = ascii(head);
  const isMime =
    /^(?:[\w-]+:.*\n(?:[ \t].*\n)*)*?Content-Type:\s*(?:multipart\/signed|application\/)[^:]*pkcs7-/i;
  if (isMime.test(text)) return true;
  if (isCms(Buffer.from(text.slice(0, 64), 'base64'))) return true;
  const begin = text.search(/^[ \t]*-----BEGIN (?:CMS|PKCS7)-----/m);
  if (begin === 0) return true;
  // An uncompressed archive may merely contain such a file.
  return begin > 0 && isText(head);
}

function isText(bytes: Buffer): boolean {
  try {
    decodeLossily(bytes, 'it');
    return true;
  } catch (error) {
    if (error instanceof InputFileError) return false;
    throw error;
  }
}

/** Keeps the printable ASCII of any bytes, for a search in a file of unknown format, and ends lines with LF. */
function ascii(bytes: Buffer): string {
  return bytes
    .toString('latin1')
    .replaceAll(/[^\t-~]/g, '')
    .replaceAll(/\r\n?/g, '\n');
}

function hasText({ head, tail }: Ends, text: string): boolean {
  return head.includes(text) || tail.includes(text);
}

/** A cabinet's reserved area points to its signature. */
function hasReserve({ head }: Ends): boolean {
  return ((head[30] ?? 0) & 4) !== 0;
}
