/**
 * Replaces a profile's key and certificate with one rename, at the paths that running clients already read.
 *
 * As in a Kubernetes volume, both paths become links through one more link, which is the only thing that changes:
 *
 *     orders.pem     -> orders_key.pem.d/current/certificate.pem
 *     orders_key.pem -> orders_key.pem.d/current/key.pem
 *     orders_key.pem.d/current -> pair-RANDOM
 *
 * Every step is durable before the next begins, and the paths hold a matching pair after each one.
 */

import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { existsSync, lstatSync, readFileSync, readlinkSync, realpathSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, open, readdir, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { isLockHeld, lockPrivateFile } from '../../../common/fs/private-database.ts';
import { replaceFile, syncDirectory } from '../../../common/fs/replace-file.ts';
import { readPemFileSync } from '../../../common/text/read-file.ts';
import { credentialKeyOf } from '../../../identity/credential-key.ts';
import { copyAttributes } from '../../input/file-attributes.ts';

type Part = 'certificate' | 'key';
/** The two may name one file. */
export type PairPaths = Readonly<Record<Part, string>>;

/** Returns the PEM chain for `next`. Asking again for the same key must succeed. */
type Certify = (next: KeyObject) => Promise<string>;

const LINK_INTO_STORE = /\.d\/current\/(certificate|key)\.pem$/;
/** Pairs, pending keys, and the temporary files of pending keys. */
const OWN_ENTRY = /^(pair-\w{6}|\.?after-[0-9a-f]{64}\.key.*)$/;
/** The store is beside the key, so its parent's mode and each file's own still decide who can read. */
const DIRECTORY_MODE = 0o755;
const LOCK_POLL_MS = 100;

const pemOf = (key: KeyObject): string => key.export({ type: 'pkcs8', format: 'pem' }).toString();

function linkTarget(path: string): string | undefined {
  const isLink = lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink();
  return isLink ? resolve(dirname(path), readlinkSync(path)) : undefined;
}

/** Follows the user's own links, which must go on working, to the name that a renewal replaces. The file must exist. */
export function replacedName(path: string): string {
  const name = join(realpathSync(dirname(path)), basename(path));
  const target = linkTarget(name);
  if (target === undefined || LINK_INTO_STORE.test(target)) return name;
  return replacedName(target);
}

const temporaryFor = (path: string): string => join(dirname(path), `.${basename(path)}.link`);

async function replaceWithLink(path: string, target: string): Promise<void> {
  const temporary = temporaryFor(path);
  await rm(temporary, { force: true });
  await symlink(relative(dirname(path), target), temporary);
  await rename(temporary, path);
  await syncDirectory(dirname(path));
}

async function copyWithAttributes(from: string, to: string): Promise<void> {
  await using source = await open(from, 'r');
  await using copy = await open(to, 'wx', 0o600);
  await copy.writeFile(await source.readFile());
  await copyAttributes(source, copy, (await source.stat()).mode & 0o777);
  await copy.sync();
}

/** Does what `replaceWithLink` will do, but puts a copy of the file in its place, so that no reader notices. */
async function checkReplaceable(path: string): Promise<void> {
  const temporary = temporaryFor(path);
  await rm(temporary, { force: true });
  try {
    await symlink(basename(path), temporary);
    await rm(temporary);
    await copyWithAttributes(path, temporary);
    await rename(temporary, path);
  } catch (cause) {
    await rm(temporary, { force: true });
    if ((cause as NodeJS.ErrnoException).code !== 'EBUSY') throw cause;
    throw new CliError(EXIT.failed, `${path} is mounted as a single file, so it cannot be renewed here`, {
      advice: 'mount its directory instead; the certificate is unchanged, and the broker was not asked',
      cause,
    });
  }
}

/** Rewrites a file that nobody reads yet, in place, which keeps its attributes. Its mode may be read-only. */
async function overwrite(file: string, text: string): Promise<void> {
  await using handle = await open(file, 'r');
  const { mode } = await handle.stat();
  await handle.chmod(mode | 0o200);
  await writeFile(file, text);
  await handle.chmod(mode);
  await handle.sync();
}

export class CertificateStore {
  readonly #paths: PairPaths;
  readonly #parts: readonly Part[];
  readonly #directory: string;
  readonly #current: string;

  constructor({ certificate, key }: PairPaths) {
    this.#paths = { certificate: replacedName(certificate), key: replacedName(key) };
    this.#parts = this.#paths.certificate === this.#paths.key ? ['key'] : ['certificate', 'key'];
    this.#directory = `${this.#paths.key}.d`;
    this.#current = join(this.#directory, 'current');
  }

  /**
   * Switches to a new key and its certificate. Returns false if another process replaced the pair meanwhile.
   * @param waitMs how long to wait for another renewal of the same files
   */
  async renew(certify: Certify, waitMs: number): Promise<boolean> {
    const before = this.#content();
    await this.#createDirectory();
    using _lock = await this.#lock(waitMs);
    if (!before.equals(this.#content())) return false;
    try {
      // Whatever can fail must do so before the broker supersedes the certificate. Otherwise the host keeps using a
      // superseded certificate, or renews it elsewhere with another key, and both look like a theft.
      await this.#rehearseSwitch();
      const staged = await this.#copyPair();
      const key = await this.#pendingKey();
      await this.#fill(staged, pemOf(key), await certify(key));
      // An operator may have installed new credentials during the request.
      if (!before.equals(this.#content())) return false;
      for (const part of this.#plainParts()) await replaceWithLink(this.#paths[part], this.#stored(part));
      await replaceWithLink(this.#current, staged);
      return true;
    } finally {
      await this.#removeUnused();
    }
  }

  #content(): Buffer {
    return Buffer.concat(this.#parts.map((part) => readFileSync(this.#paths[part])));
  }

  async #createDirectory(): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: DIRECTORY_MODE });
    await chmod(this.#directory, DIRECTORY_MODE);
    await syncDirectory(dirname(this.#directory));
  }

  /** The kernel releases the lock if the process dies. */
  async #lock(waitMs: number): Promise<Disposable> {
    for (let waitedMs = 0; waitedMs <= waitMs; waitedMs += LOCK_POLL_MS) {
      try {
        return lockPrivateFile(join(this.#directory, 'lock'));
      } catch (error) {
        if (!isLockHeld(error)) throw error;
      }
      await delay(LOCK_POLL_MS);
    }
    throw new CliError(EXIT.failed, `another process is still renewing ${this.#paths.certificate}`);
  }

  /** Named after the key that it succeeds, so that new credentials never continue with a key that a thief has. */
  #pendingFile(): string {
    const current = createPublicKey(createPrivateKey(readPemFileSync(this.#paths.key)));
    return join(this.#directory, `after-${credentialKeyOf(current)}.key`);
  }

  /** The broker takes a second key for a sign of a copy, so every attempt offers the same one until it is installed. */
  async #pendingKey(): Promise<KeyObject> {
    const file = this.#pendingFile();
    const key = existsSync(file)
      ? createPrivateKey(readPemFileSync(file))
      : generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
    // An earlier attempt may have died before its file was durable.
    await replaceFile(file, pemOf(key), { throughLink: false });
    return key;
  }

  /** Returns a new directory with a copy of the current files. */
  async #copyPair(): Promise<string> {
    const pair = await mkdtemp(join(this.#directory, 'pair-'));
    for (const part of this.#parts) await copyWithAttributes(this.#paths[part], join(pair, `${part}.pem`));
    await chmod(pair, DIRECTORY_MODE);
    await syncDirectory(pair);
    await syncDirectory(this.#directory);
    return pair;
  }

  async #fill(pair: string, key: string, chain: string): Promise<void> {
    if (!this.#parts.includes('certificate')) return await overwrite(join(pair, 'key.pem'), chain + key);
    await overwrite(join(pair, 'key.pem'), key);
    await overwrite(join(pair, 'certificate.pem'), chain);
  }

  #stored(part: Part): string {
    return join(this.#current, `${part}.pem`);
  }

  #plainParts(): Part[] {
    return this.#parts.filter((part) => linkTarget(this.#paths[part]) !== this.#stored(part));
  }

  /** Replaces every name that the switch will replace, with the same content. Plain files can then become links. */
  async #rehearseSwitch(): Promise<void> {
    const plain = this.#plainParts();
    for (const part of plain) await checkReplaceable(this.#paths[part]);
    const pair = await this.#copyPair();
    // A copy that followed links, as `scp -r` does, has left a directory in the link's place.
    if (plain.length === this.#parts.length) await rm(this.#current, { recursive: true, force: true });
    await replaceWithLink(this.#current, pair);
  }

  async #removeUnused(): Promise<void> {
    // The switch must be durable before its pending key goes, even if it ended with an error.
    await syncDirectory(this.#directory);
    const used = [linkTarget(this.#current), this.#pendingFile()];
    const names = (await readdir(this.#directory)).filter((name) => OWN_ENTRY.test(name));
    for (const path of names.map((name) => join(this.#directory, name))) {
      if (!used.includes(path)) await rm(path, { recursive: true });
    }
  }
}
