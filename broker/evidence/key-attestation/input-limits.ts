/** Limits the files of one option. Sizes and counts apply after unpacking, so a small file cannot cause much work. */

import { gunzipSync } from 'node:zlib';
import { isArchive } from './archive.ts';
import { type EvidenceFile, MAX_EVIDENCE_BYTES } from './attestation.ts';
import { type Certificate, parseCertificate } from './certificate.ts';
import { tooMuch, unusable } from './refusals.ts';

const MAX_FILES = 512;
const MAX_CERTIFICATES = 4096;
const MAX_TOTAL_MIB = 16;
const LIMIT = `${MAX_EVIDENCE_BYTES / 1024} KiB`;

/** Each method throws a CliError beyond a limit. */
export class InputLimits {
  #files = 0;
  #certificates = 0;
  #bytes = 0;

  /** Counts a file, which may come from an archive, and returns its bytes. */
  open({ name, bytes }: EvidenceFile): Buffer {
    if (++this.#files > MAX_FILES) throw tooMuch('files', MAX_FILES);
    const opened = Buffer.from(bytes);
    const isTooLarge = opened.length > MAX_EVIDENCE_BYTES && !isArchive(opened);
    if (isTooLarge) throw unusable(name, `is larger than ${LIMIT}`);
    return this.#counted(opened);
  }

  /** Returns `bytes` unchanged unless they are gzip data. */
  decompress(name: string, bytes: Buffer): Buffer {
    if (bytes[0] !== 0x1f || bytes[1] !== 0x8b) return bytes;
    return this.#counted(gunzip(name, bytes));
  }

  /** @throws MalformedError */
  parse(der: Buffer, file: string): Certificate {
    if (++this.#certificates > MAX_CERTIFICATES) throw tooMuch('certificates', MAX_CERTIFICATES);
    return parseCertificate(der, file);
  }

  #counted(bytes: Buffer): Buffer {
    this.#bytes += bytes.length;
    if (this.#bytes > MAX_TOTAL_MIB * 1024 * 1024) throw tooMuch('MiB after unpacking', MAX_TOTAL_MIB);
    return bytes;
  }
}

function gunzip(name: string, bytes: Buffer): Buffer {
  try {
    return gunzipSync(bytes, { maxOutputLength: MAX_EVIDENCE_BYTES });
  } catch (error) {
    if (error instanceof RangeError) throw unusable(name, `is larger than ${LIMIT} after decompression`);
    throw unusable(name, 'cannot be read: its gzip data is damaged');
  }
}
