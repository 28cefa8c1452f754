/** Extracts the signatures of a JAR, and of an APK in the schemes v1 to v3.1. */

import { blockSignatures } from './cms.ts';
import { bytesOf, type FileBytes, readRange, type SignerSignature, UnreadableError } from './reader.ts';
import { type ZipEntry, zipDirectory, zipEntries } from './zip.ts';

const JAR_BLOCK = /^META-INF\/[^/]*\.(?:RSA|DSA|EC)$/i;
const JAR_SIGNATURE_FILE = /^META-INF\/[^/]*\.SF$/i;
/** NuGet, MSIX, Office and VSIX, iOS, and OpenDocument, ASiC and others. */
const OTHER_SIGNATURE =
  /^(?:\.signature\.p7s$|AppxSignature\.p7x$|_xmlsignatures\/|package\/services\/digital-signature\/|Payload\/[^/]+\/_CodeSignature\/|META-INF\/(?:SIG-[^/]*|[^/]*signatures?\d*\.(?:xml|p7s)|cose\.sig)$)/i;
const MAX_SIGNATURE_ENTRIES = 256;

const APK_MAGIC = 'APK Sig Block 42';
/** The block's size, and the magic. */
const APK_FOOTER_BYTES = 24;
/** By block ID. From v3, a range of SDK versions precedes a signer's signatures. */
const APK_SCHEMES = new Map([
  [0x7109871a, { place: 'APK v2', rangeBytes: 0 }],
  [0xf05368c0, { place: 'APK v3', rangeBytes: 8 }],
  [0x1b93ad61, { place: 'APK v3.1', rangeBytes: 8 }],
]);

export function* archiveSignatures(file: FileBytes): Generator<SignerSignature> {
  const directory = zipDirectory(file);
  const entries: ZipEntry[] = [];
  let verifier: 'jar' | 'apk' = 'jar';
  for (const entry of zipEntries(file, directory)) {
    if (entry.name === 'AndroidManifest.xml') verifier = 'apk';
    if ([JAR_BLOCK, JAR_SIGNATURE_FILE, OTHER_SIGNATURE].some((kind) => kind.test(entry.name))) {
      entries.push(entry);
    }
    if (entries.length > MAX_SIGNATURE_ENTRIES) {
      throw new UnreadableError(`it has over ${MAX_SIGNATURE_ENTRIES} signature entries`);
    }
  }
  const blocks = entries.filter(({ name }) => JAR_BLOCK.test(name));
  for (const { name, content } of blocks) yield* blockSignatures(content(), name, verifier);
  yield* apkSignatures(file, directory.start);
  const stem = ({ name }: ZipEntry) => name.toUpperCase().replace(/\.\w+$/, '');
  const unread = entries.find((entry) => !blocks.some((block) => stem(block) === stem(entry)));
  if (unread) throw new UnreadableError(`${unread.name} belongs to no readable JAR signature`);
}

/** The APK Signing Block lies directly before the ZIP directory. */
function* apkSignatures(file: FileBytes, directoryStart: number): Generator<SignerSignature> {
  if (directoryStart < APK_FOOTER_BYTES) return;
  const footer = readRange(file, directoryStart - APK_FOOTER_BYTES, APK_FOOTER_BYTES);
  if (footer.toString('latin1', 8) !== APK_MAGIC) return;
  const size = Number(footer.readBigUInt64LE());
  let count = 0;
  for (const pair of sequence(readRange(file, directoryStart - size, size - APK_FOOTER_BYTES), 8)) {
    const scheme = APK_SCHEMES.get(pair.readUInt32LE());
    if (scheme === undefined) continue;
    for (const signature of schemeSignatures(prefixed(pair, 4), scheme.rangeBytes)) {
      count++;
      yield { place: scheme.place, forms: [signature], verifier: 'apk' };
    }
  }
  if (count === 0) throw new UnreadableError('its APK Signing Block has no signer of a known scheme');
}

function* schemeSignatures(signers: Buffer, rangeBytes: number): Generator<Buffer> {
  for (const signer of sequence(signers)) {
    const signedData = prefixed(signer, 0);
    // Each signature follows its algorithm's ID.
    for (const one of sequence(prefixed(signer, 4 + signedData.length + rangeBytes))) yield prefixed(one, 4);
  }
}

/** Returns the value whose length is at `at`. */
function prefixed(bytes: Buffer, at: number, lengthBytes = 4): Buffer {
  const length = lengthBytes === 4 ? bytes.readUInt32LE(at) : Number(bytes.readBigUInt64LE(at));
  return readRange(bytesOf(bytes), at + lengthBytes, length);
}

function* sequence(bytes: Buffer, lengthBytes = 4): Generator<Buffer> {
  let at = 0;
  while (at < bytes.length) {
    const value = prefixed(bytes, at, lengthBytes);
    yield value;
    at += lengthBytes + value.length;
  }
}
