/** Stores activated and proposed policies by hash, and reads and writes the policy file. */

import { createHash } from 'node:crypto';
import { access, constants, mkdir, readdir, readFile, realpath, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import { InputFileError } from '../../base/decode.ts';
import { deniedMessage } from '../../common/fs/file-content.ts';
import { isLeftover, replaceFile, syncDirectory } from '../../common/fs/replace-file.ts';
import { loadStateFile } from '../../common/state-files/load.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import { readBytes } from '../../common/text/read-file.ts';
import { StateError } from '../../state/sqlite/database.ts';
import type { Port } from '../../state/sqlite/port.ts';
import type { PendingProposal } from '../../state/tables/activation-rows.ts';

/** Returns `sha256:<hex>` of a policy file's bytes, which identifies it in decisions, audit entries and the history. */
export function policyHash(bytes: Uint8Array): string {
  return `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
}

const HASH = /^sha256:([0-9a-f]{64})$/;
const SUFFIX = '.yaml';
const PROPOSED_SUFFIX = '.proposed.yaml';
/** Limit on stored proposals that were never activated. */
const MAX_PROPOSED = 64;
/** A base outlasts its proposal's file, because an earlier policy may have the same text. */
const MAX_BASES = 1024;
const BASES_FILE = basename(STATE_FILES.proposals.name);

export type PolicyHistoryStore = Port<PolicyHistory>;

/**
 * Stores every activated policy as an immutable `<hex>.yaml` with mode 0600, and verifies the hash on read.
 * A proposal is stored as `<hex>.proposed.yaml` until it is activated or evicted.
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
      // Remove only this class's own partial files left by a crash.
      if (isLeftover(name, isOurs)) await rm(join(directory, name), { force: true });
    }
    return new PolicyHistory(directory);
  }

  /** Reads a policy without opening the history, whose owner may be writing to it. */
  static read(directory: string, hash: string): Promise<Uint8Array | undefined> {
    return new PolicyHistory(directory).read(hash);
  }

  /** Stores a policy durably and returns its hash. Call it before activating the policy. */
  async keep(bytes: Uint8Array): Promise<string> {
    const hash = policyHash(bytes);
    // Rewrite the file if it is missing or corrupt.
    if ((await this.#read(hash, SUFFIX)) === undefined) {
      await replaceFile(join(this.#directory, fileName(hash, SUFFIX)), bytes);
    }
    await rm(join(this.#directory, fileName(hash, PROPOSED_SUFFIX)), { force: true });
    return hash;
  }

  /** @throws StateError */
  async pendingProposal(hash: string): Promise<PendingProposal | undefined> {
    return (await this.#bases()).find((one) => one.hash === hash);
  }

  /** Durable on return. Calls must not overlap. @param pending undefined once the proposal is active */
  async setPending(hash: string, pending: PendingProposal | undefined): Promise<void> {
    const all = await this.#bases();
    const bases = all.filter((one) => one.hash !== hash);
    if (pending !== undefined) bases.push({ hash, ...pending });
    else if (bases.length === all.length) return;
    await replaceFile(join(this.#directory, BASES_FILE), `${JSON.stringify(bases.slice(-MAX_BASES))}\n`);
  }

  #bases() {
    return loadStateFile(STATE_FILES.proposals, join(this.#directory, BASES_FILE), {
      errorClass: StateError,
    });
  }

  /** Stores a proposal durably for approval and activation, evicting the oldest ones. */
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

  /** Returns an activated or proposed policy, or undefined if it is missing or does not match its hash. */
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

  /** Returns the hashes of the stored policies, excluding proposals. */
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

function isOurs(name: string): boolean {
  return /^[0-9a-f]{64}(\.proposed)?\.yaml$/.test(name);
}

/** Returns the exact bytes, which the policy hash covers. @throws PolicyError if the file is too large or closed */
export async function readPolicyFile(file: string): Promise<Buffer> {
  try {
    return await readBytes(file, MAX_POLICY_BYTES);
  } catch (error) {
    const isClosed = (error as NodeJS.ErrnoException).code === 'EACCES';
    if (!isClosed && !(error instanceof InputFileError)) throw error;
    const message = isClosed ? deniedMessage(file) : `the file is larger than ${MAX_POLICY_BYTES} bytes`;
    throw new PolicyError([{ file, line: 1, column: 1, path: '', message }]);
  }
}

/**
 * Replaces the file, which must exist. An edit that was never activated is first saved as a proposal, so that it is
 * not lost, and its hash is returned.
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

/** @throws if the file cannot be replaced, as on a read-only mount */
export async function requireWritable(file: string): Promise<void> {
  await access(dirname(await realpath(file)), constants.W_OK);
}
