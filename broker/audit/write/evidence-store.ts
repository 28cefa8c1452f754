/**
 * Stores accepted evidence in the log's `evidence/` directory, one `DIGEST BASE64URL` line each. An `evidence` entry
 * names the file. The raw bytes stay out of entries because a JWT may reveal more about a person than the claims listed
 * in `record`.
 */

import { hash, randomBytes } from 'node:crypto';
import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { groupCommit } from '../../common/fs/group-commit.ts';
import { AuditError, type AuditLog } from '../entry/entry.ts';
import type { Entry } from '../entry/entry-format.ts';
import { type AppendFile, readIfPresent, type Storage } from './storage.ts';

export const EVIDENCE = 'evidence';
export const EVIDENCE_FILE: RegExp = /^evidence\/[0-9a-f-]+$/;
/** Files stay small because a lookup reads the whole file. */
const FILE_BYTES = 4 << 20;
/** Size of the cache of stored digests. Evidence is stored again if it is presented after eviction or a restart. */
const MAX_CACHED_DIGESTS = 65_536;

/** A filter for `evidence` entries. Add the digest as `credential` to find a specific one. */
export const EVIDENCE_ENTRY = { kind: 'attestation', operation: 'evidence' } as const;

export class EvidenceStore {
  readonly #storage: Storage;
  readonly #audit: Pick<AuditLog, 'append'>;
  readonly #kept = new BoundedMap<string, Promise<void>>(MAX_CACHED_DIGESTS);
  readonly #append = groupCommit((lines: readonly string[]) => this.#write(lines));
  #open: { readonly path: string; readonly file: AppendFile; bytes: number } | undefined;
  /** UTC. Retention works by day, so each day gets its own files and entries, even for evidence seen before. */
  #day = today();

  constructor(storage: Storage, audit: Pick<AuditLog, 'append'>) {
    this.#storage = storage;
    this.#audit = audit;
  }

  /** Stores the evidence. Resolves once the bytes and their entry are durable. @throws AuditError */
  keep(
    workload: string,
    kind: string,
    bytes: Uint8Array,
    key?: string,
    digest: string = hash('sha256', bytes),
  ): Promise<void> {
    if (this.#day !== today()) {
      this.#day = today();
      this.#kept.clear();
    }
    // A scoped auditor sees only the entries of some workloads or keys, so each gets its own.
    const name = `${digest} ${workload} ${key}`;
    let kept = this.#kept.get(name);
    if (kept === undefined) {
      kept = this.#keepNew(workload, kind, bytes, digest, key);
      this.#kept.set(name, kept);
    }
    return kept;
  }

  /** Returns the bytes that an `evidence` entry refers to. @throws AuditError if they are missing or modified */
  async read({ credential: digest, detail }: Entry): Promise<Buffer> {
    const path = String(detail?.['file']);
    const file = EVIDENCE_FILE.test(path) ? await readIfPresent(this.#storage, path) : undefined;
    const line = Buffer.from(file ?? [])
      .toString('latin1')
      .split('\n')
      .find((one) => one.startsWith(`${digest} `));
    const bytes = Buffer.from(line?.split(' ')[1] ?? '', 'base64url');
    if (hash('sha256', bytes) === digest) return bytes;
    throw new AuditError(
      'AUDIT_INCONSISTENT',
      `this evidence ${line === undefined ? 'is missing from' : 'was changed in'} ${path} of the log's directory: restore that file from a copy`,
    );
  }

  async close(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    await open?.file.close();
  }

  async #keepNew(
    subject: string,
    kind: string,
    bytes: Uint8Array,
    digest: string,
    key?: string,
  ): Promise<void> {
    try {
      const file = await this.#append(`${digest} ${Buffer.from(bytes).toString('base64url')}\n`);
      await this.#audit.append({
        ...EVIDENCE_ENTRY,
        subject,
        ...(key && { key }),
        credential: digest,
        decision: 'allow',
        detail: { kind, file },
      });
    } catch (error) {
      this.#kept.delete(`${digest} ${subject} ${key}`);
      throw error;
    }
  }

  async #write(lines: readonly string[]): Promise<readonly string[]> {
    try {
      if (this.#open?.path.includes(`/${this.#day}`) === false) await this.close();
      if (this.#open === undefined) {
        const path = `${EVIDENCE}/${this.#day}-${randomBytes(8).toString('hex')}`;
        await this.#storage.makeDirectory(EVIDENCE);
        this.#open = { path, file: await this.#storage.create(path), bytes: 0 };
        for (const directory of ['.', EVIDENCE]) await this.#storage.syncDirectory(directory);
      }
      const open = this.#open;
      const bytes = Buffer.from(lines.join(''));
      await open.file.append(bytes);
      await open.file.sync();
      open.bytes += bytes.length;
      if (open.bytes >= FILE_BYTES) await this.close();
      return lines.map(() => open.path);
    } catch (cause) {
      // Never write to a file again after a failed write or sync. Delete it if no entry refers to it yet.
      const failed = this.#open;
      await Promise.allSettled([this.close(), failed?.bytes === 0 && this.#storage.remove(failed.path)]);
      throw new AuditError('AUDIT_UNAVAILABLE', `evidence cannot be stored: ${String(cause)}`, cause);
    }
  }
}

function today(): string {
  return new Date().toISOString().slice(0, 10);
}
