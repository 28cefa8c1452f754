/** The policies that were in force or proposed, each in a file that its hash names, and the policy file itself. */

import { createHash } from 'node:crypto';
import { access, constants, mkdir, readdir, readFile, realpath, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isLeftover, replaceFile, syncDirectory } from '../../common/fs/replace-file.ts';
import { InputFileError } from '../../common/text/decode.ts';
import { readBytes } from '../../common/text/read-file.ts';
import type { Port } from '../../state/sqlite/port.ts';

/** `sha256:<hex>` of a policy file's bytes: its name in decisions, entries and here. */
export function policyHash(bytes: Uint8Array): string {
  return `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
}

const HASH = /^sha256:([0-9a-f]{64})$/;
const SUFFIX = '.yaml';
const PROPOSED_SUFFIX = '.proposed.yaml';
/** Policies that were proposed and never in force. */
const MAX_PROPOSED = 64;

export type PolicyHistoryStore = Port<PolicyHistory>;

/**
 * Every policy that was ever in force, each in a file that its hash names: `<hex>.yaml`, 0600, never changed. What
 * is read back is what its name says, or nothing.
 *
 * What was proposed stands beside in `<hex>.proposed.yaml` until it is in force, or many newer ones were proposed.
 */
export class PolicyHistory {
  readonly #directory: string;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  static async open(directory: string): Promise<PolicyHistory> {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await syncDirectory(dirname(directory));
    for (const name of await readdir(directory)) {
      // What a crash left half written, and nothing that somebody else has put there.
      if (isLeftover(name, isOurs)) await rm(join(directory, name), { force: true });
    }
    return new PolicyHistory(directory);
  }

  /** Durable once it resolves: before the policy is in force. @returns the hash */
  async keep(bytes: Uint8Array): Promise<string> {
    const hash = policyHash(bytes);
    // A damaged file is not a version that was kept: it is written again.
    if ((await this.#read(hash, SUFFIX)) === undefined) {
      await replaceFile(join(this.#directory, fileName(hash, SUFFIX)), bytes);
    }
    await rm(join(this.#directory, fileName(hash, PROPOSED_SUFFIX)), { force: true });
    return hash;
  }

  /** For who is to agree to it and who activates it; the oldest make room. Durable once it resolves. */
  async keepProposed(bytes: Uint8Array): Promise<void> {
    const hash = policyHash(bytes);
    if ((await this.#read(hash, SUFFIX)) !== undefined) return;
    const name = fileName(hash, PROPOSED_SUFFIX);
    await replaceFile(join(this.#directory, name), bytes);
    const others = (await readdir(this.#directory)).filter(
      (other) => other.endsWith(PROPOSED_SUFFIX) && isOurs(other) && other !== name,
    );
    if (others.length < MAX_PROPOSED) return;
    const aged = await Promise.all(
      others.map(async (other) => ({ other, at: (await stat(join(this.#directory, other))).mtimeMs })),
    );
    aged.sort((a, b) => b.at - a.at);
    for (const { other } of aged.slice(MAX_PROPOSED - 1)) await rm(join(this.#directory, other));
  }

  /** In force once, or proposed. Undefined: it was never kept, or is no longer what its name says. */
  async read(hash: string): Promise<Uint8Array | undefined> {
    if (!HASH.test(hash)) return undefined;
    return (await this.#read(hash, SUFFIX)) ?? (await this.#read(hash, PROPOSED_SUFFIX));
  }

  async #read(hash: string, suffix: string): Promise<Uint8Array | undefined> {
    let bytes: Uint8Array;
    try {
      bytes = await readFile(join(this.#directory, fileName(hash, suffix)));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw error;
    }
    return policyHash(bytes) === hash ? bytes : undefined;
  }

  /** Hashes of what is kept, without what was only proposed. */
  async list(): Promise<ReadonlySet<string>> {
    const names = await readdir(this.#directory);
    return new Set(
      names
        .filter((name) => name.endsWith(SUFFIX))
        .map((name) => `sha256:${name.slice(0, -SUFFIX.length)}`)
        .filter((hash) => HASH.test(hash)),
    );
  }
}

function fileName(hash: string, suffix: string): string {
  return `${hash.slice('sha256:'.length)}${suffix}`;
}

/** The name of a file in here that this class makes. */
function isOurs(name: string): boolean {
  return /^[0-9a-f]{64}(\.proposed)?\.yaml$/.test(name);
}

/** The exact bytes, which the policy's hash covers. @throws PolicyError above the size limit, or the system's error */
export async function readPolicyFile(file: string): Promise<Buffer> {
  try {
    return await readBytes(file, MAX_POLICY_BYTES);
  } catch (error) {
    if (!(error instanceof InputFileError)) throw error;
    const message = `the file is larger than ${MAX_POLICY_BYTES} bytes`;
    throw new PolicyError([{ file, line: 1, column: 1, path: '', message }]);
  }
}

/**
 * Writes the policy file. What somebody has written there and was never in force is kept first, among what was
 * proposed: it may be an edit of an hour, and it is theirs.
 *
 * @returns the hash of what was kept; undefined: the file held nothing that is not kept already
 * @throws the system's error, also where there is no policy file
 */
export async function writePolicyFile(
  file: string,
  bytes: Uint8Array,
  history: PolicyHistoryStore,
): Promise<string | undefined> {
  const before = await readPolicyFile(file);
  const hash = policyHash(before);
  const isKept = before.length === 0 || (await history.read(hash)) !== undefined;
  if (!isKept) await history.keepProposed(before);
  await replaceFile(file, bytes);
  return isKept ? undefined : hash;
}

/** Asked before a change goes on record: in many places the file is mounted read-only. @throws Failure CONFLICT */
export async function requireWritable(file: string): Promise<void> {
  try {
    await access(dirname(await realpath(file)), constants.W_OK);
  } catch (cause) {
    const why = 'the broker cannot write its policy file: give the change to whoever deploys that file';
    throw new Failure('CONFLICT', why, { cause });
  }
}
