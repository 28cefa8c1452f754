/**
 * Stores V8's compiled code. That code runs unverified, so it is trusted only as far as the program's own files are:
 * nobody but their owner may be able to write it. Every failure here costs only time.
 */

import {
  accessSync,
  chmodSync,
  closeSync,
  constants,
  fchmodSync,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  type Stats,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';

const CHECKSUM_BYTES = 4;

export class CacheDirectory {
  readonly path: string;
  /** True if this process may add to it. */
  readonly isWritable: boolean;
  readonly #owner: number;

  private constructor(path: string, owner: number) {
    this.path = path;
    this.#owner = owner;
    this.isWritable =
      process.geteuid?.() === owner && attempt(() => accessSync(path, constants.W_OK) ?? true) === true;
  }

  /** Creates the directory if this process is `owner`'s. Returns undefined if it is missing or cannot be trusted. */
  static open(path: string, owner: number): CacheDirectory | undefined {
    if (process.geteuid?.() === owner) attempt(() => create(path));
    const stats = attempt(() => lstatSync(path));
    if (stats?.isDirectory() !== true) return undefined;
    return onlyOwnerWrites(stats, owner) ? new CacheDirectory(path, owner) : undefined;
  }

  /** Returns undefined if the file is missing, incomplete or cannot be trusted. */
  read(name: string): Buffer | undefined {
    const content = this.#withFile(name, constants.O_RDONLY, readFileSync as (file: number) => Buffer);
    if (content === undefined || content.length < CHECKSUM_BYTES) return undefined;
    const data = content.subarray(0, -CHECKSUM_BYTES);
    return crc32(data) === content.readUInt32BE(data.length) ? data : undefined;
  }

  /** Writes in place, because a temporary file could vanish under an upgrade's check of the build. The checksum reveals a torn write. */
  write(name: string, data: Buffer): void {
    const checksum = Buffer.alloc(CHECKSUM_BYTES);
    checksum.writeUInt32BE(crc32(data));
    this.#withFile(name, constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC, (file) => {
      fchmodSync(file, 0o644);
      writeFileSync(file, Buffer.concat([data, checksum]));
    });
  }

  #withFile<T>(name: string, flags: number, use: (file: number) => T): T | undefined {
    return attempt(() => {
      const file = openSync(
        join(this.path, name),
        flags | constants.O_NOFOLLOW | constants.O_NONBLOCK,
        0o644,
      );
      try {
        const stats = fstatSync(file);
        return stats.isFile() && onlyOwnerWrites(stats, this.#owner) ? use(file) : undefined;
      } finally {
        closeSync(file);
      }
    });
  }
}

function create(path: string): void {
  mkdirSync(path, 0o755);
  // Other users read it, whatever the owner's umask is.
  chmodSync(path, 0o755);
}

/** The group's bits also show the mask of an ACL. */
function onlyOwnerWrites({ uid, mode }: Stats, owner: number): boolean {
  return uid === owner && (mode & 0o022) === 0;
}

/** Returns undefined if the file system refuses. */
function attempt<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).syscall === undefined) throw error;
    return undefined;
  }
}
