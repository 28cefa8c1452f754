/** Lists the ciphertexts of a key version that one audit log created or re-encrypted, in pages ordered by digest. */

import { z } from 'zod';
import { encryptionsOf, type LoggedUses, MAX_HELD, replacedBy } from './outstanding-ciphertexts.ts';

/** A digest's bucket is its first 16 bits. A page holds whole buckets, so the pages of different logs can be aligned. */
export const BUCKETS = 65_536;

const DIGEST_ROW = z.object({
  digest: z.string(),
  /** Set if this log has the entry that created the ciphertext. */
  made: z.object({ subject: z.string(), time: z.string() }).optional(),
  isMoved: z.boolean().optional(),
});
export type DigestRow = z.infer<typeof DIGEST_ROW>;

export const DIGEST_PAGE = z.object({
  rows: z.array(DIGEST_ROW),
  /** The first bucket of the next page, or `BUCKETS`. */
  end: z.number(),
  /** Read after the rows, so that an entry that is pruned during a count is not missed. */
  pruned: z.object({ count: z.number(), lastAt: z.string() }).optional(),
});
export type DigestPage = z.infer<typeof DIGEST_PAGE>;

export const PAGE_QUERY = z.object({
  countId: z.string(),
  name: z.string(),
  version: z.number(),
  /** Later entries are ignored. Otherwise one page could have a re-encryption's input, while another lacks its output. */
  logSize: z.number(),
  /** The first bucket. */
  from: z.number(),
});
type PageQuery = z.infer<typeof PAGE_QUERY>;

/** A page travels in a heartbeat. 1,024 rows take about 150 KiB. */
const LIMITS = { pageRows: 1024, heldRows: MAX_HELD };
const MAX_KEPT_SCANS = 4;
const KEPT_MS = 600_000;

export function bucketOf(digest: string): number {
  return Buffer.from(digest, 'base64url').readUInt16BE();
}

export class DigestPages {
  readonly #log: LoggedUses;
  readonly #limits: typeof LIMITS;
  /** The unread pages of each scan, by count and first bucket. If they are dropped, the log is scanned again. */
  readonly #kept = new Map<string, { readonly pages: DigestPage[]; readonly expiry: NodeJS.Timeout }>();

  constructor(log: LoggedUses, limits: typeof LIMITS = LIMITS) {
    this.#log = log;
    this.#limits = limits;
  }

  /** @throws if part of the log cannot be read */
  async page(query: PageQuery, signal: AbortSignal): Promise<DigestPage> {
    const { countId, name, version, from } = query;
    const [page, ...rest] = this.#take(`${countId} ${from}`) ?? (await this.#scan(query, signal));
    if (page === undefined) throw new Error(`there is no bucket ${from}`);
    if (rest.length > 0) this.#keep(`${countId} ${page.end}`, rest);
    return { ...page, pruned: this.#log.prunedCiphertexts?.(name, version) };
  }

  #take(id: string): DigestPage[] | undefined {
    const kept = this.#kept.get(id);
    this.#kept.delete(id);
    clearTimeout(kept?.expiry);
    return kept?.pages;
  }

  #keep(id: string, pages: DigestPage[]): void {
    const [oldest = ''] = this.#kept.keys();
    if (this.#kept.size >= MAX_KEPT_SCANS) this.#take(oldest);
    this.#kept.set(id, { pages, expiry: setTimeout(() => this.#take(id), KEPT_MS).unref() });
  }

  async #scan({ name, version, logSize, from }: PageQuery, signal: AbortSignal): Promise<DigestPage[]> {
    const range = new BucketRange(from, this.#limits.heldRows);
    for await (const entry of encryptionsOf(this.#log, name, signal, logSize)) {
      const { subject, time, output } = entry;
      if (entry.version === version && output?.sha256 !== undefined) {
        range.add({ digest: output.sha256, made: { subject, time } });
      }
      const opened = replacedBy(entry, version);
      if (opened !== undefined) range.add({ digest: opened, isMoved: true });
    }
    return range.pages(this.#limits.pageRows);
  }
}

/** Collects the rows from one bucket on. It gives up its last buckets to stay within `maxRows`. */
class BucketRange {
  readonly #buckets = new Map<number, Map<string, DigestRow>>();
  readonly #from: number;
  readonly #maxRows: number;
  #end = BUCKETS;
  #size = 0;

  constructor(from: number, maxRows: number) {
    this.#from = from;
    this.#maxRows = maxRows;
  }

  add(row: DigestRow): void {
    const bucket = bucketOf(row.digest);
    if (bucket < this.#from || bucket >= this.#end) return;
    const rows = this.#buckets.getOrInsertComputed(bucket, () => new Map());
    if (!rows.has(row.digest)) this.#size++;
    rows.set(row.digest, { ...rows.get(row.digest), ...row });
    while (this.#size > this.#maxRows && this.#end > this.#from + 1) {
      this.#end--;
      this.#size -= this.#buckets.get(this.#end)?.size ?? 0;
      this.#buckets.delete(this.#end);
    }
  }

  pages(pageRows: number): DigestPage[] {
    const pages: DigestPage[] = [];
    let rows: DigestRow[] = [];
    for (let end = this.#from + 1; end <= this.#end; end++) {
      const bucket = this.#buckets.get(end - 1);
      if (bucket !== undefined) rows.push(...bucket.values());
      if (rows.length < pageRows && end < this.#end) continue;
      pages.push({ rows, end });
      rows = [];
    }
    return pages;
  }
}
