/** Follows the bundle endpoint of one trust domain (SPIFFE_Federation.md, section 5), and keeps its latest bundle in a file. */

import { existsSync } from 'node:fs';
import { mkdir, readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { replaceFile } from '../../common/fs/replace-file.ts';
import type { Egress } from '../../common/http/proxy.ts';
import { decodeText } from '../../common/text/decode.ts';
import type { Fetch } from './fetcher/protocol.ts';
import { checkSize, readSpiffeBundle, type SpiffeBundle } from './spiffe-bundle.ts';
import { authoritiesOf, type BundleSummary, checkSequence, narrowed, summaryOf } from './succession.ts';

interface EndpointOptions {
  readonly url: string;
  readonly spiffeId: string | undefined;
  readonly egress?: Egress | undefined;
  /** PEM roots of the server as they are now; undefined: the public ones. */
  readonly ca: () => string | undefined;
  /** In force until one is fetched. */
  readonly first: SpiffeBundle;
  /** Holds the latest bundle over a restart, when `first` may be long out of date. */
  readonly file: string;
  readonly fetch: Fetch;
  /** `bundle` or `problem` may be another. */
  readonly changed: () => void;
}

const LIMITS = { maxBytes: 1 << 20, timeoutMs: 5_000 };
/** `spiffe_refresh_hint` counts within these. */
const REFRESH_MS = { least: 30_000, withoutHint: 300_000, most: 3_600_000 };
const FIRST_RETRY_MS = 2_000;
/** Between two fetches that JWT-SVIDs cause. */
const MISS_PAUSE_MS = 10_000;

export class BundleEndpoint {
  bundle: SpiffeBundle;
  /** Why the last fetch failed; empty when it did not. `bundle` stays then. */
  problem = '';
  /** Of the latest bundle that is known: fetched by this process, or else found in the log. */
  latest: BundleSummary | undefined;
  readonly #options: EndpointOptions;
  /** What was in force before the first fetch. */
  #recalled: SpiffeBundle;
  #kept = '';
  #failures = 0;
  #running: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #missPause: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: EndpointOptions) {
    this.#options = options;
    this.bundle = options.first;
    this.#recalled = options.first;
  }

  get file(): string {
    return this.#options.file;
  }

  /** Goes on from the bundle that was fetched last. @throws Error when its file is there and cannot be used */
  async recall(): Promise<void> {
    if (!existsSync(this.file)) return;
    this.#kept = await readFile(this.file, 'utf8');
    this.bundle = readSpiffeBundle(this.bundle.trustDomain, this.#kept);
    this.#recalled = this.bundle;
  }

  /** Whether it has begun with less than the log knows: with an authority that has gone since, or a lower sequence number. */
  isBehind({ sequence = -1n, authorities }: BundleSummary): boolean {
    return (
      (this.#recalled.sequence ?? -1n) < sequence ||
      authoritiesOf(this.#recalled).some((one) => !authorities.includes(one))
    );
  }

  /** Drops the authorities that fetches have added and those that the log lacks. The next bundle has to follow the log's. */
  goBackTo(recorded: BundleSummary = summaryOf(this.#recalled)): void {
    this.bundle = narrowed(narrowed(this.#recalled, summaryOf(this.bundle)), recorded);
    this.latest = recorded;
  }

  /** Fetches now, unless a fetch is under way, and from then on at intervals. Does not reject. */
  refresh(): Promise<void> {
    clearTimeout(this.#timer);
    this.#running ??= this.#fetch().then(
      () => this.#ended(''),
      (error: Error) => this.#ended(error.message || 'it failed'),
    );
    return this.#running;
  }

  /** No known key has signed a JWT-SVID, so the bundle may be stale. Only the request that causes the fetch waits for it. */
  async missed(): Promise<void> {
    if (this.#missPause !== undefined) return;
    this.#missPause = setTimeout(() => {
      this.#missPause = undefined;
    }, MISS_PAUSE_MS).unref();
    await this.refresh();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  async #fetch(): Promise<void> {
    const { url, spiffeId, egress, ca, fetch, changed } = this.#options;
    const roots = ca();
    const text = decodeText(await fetch(url, { ...LIMITS, spiffeId, egress, ca: roots }), 'the bundle');
    if (this.#isClosed) return;
    // The root that has vouched for the server may have been taken away meanwhile.
    if (ca() !== roots) return await this.#fetch();
    const next = checkSize(readSpiffeBundle(this.bundle.trustDomain, text));
    checkSequence(this.latest ?? summaryOf(this.bundle), next);
    // Before it is written: a full disk must not keep a root in force.
    this.bundle = next;
    this.latest = summaryOf(next);
    changed();
    if (text === this.#kept) return;
    await mkdir(dirname(this.file), { recursive: true, mode: 0o700 });
    await replaceFile(this.file, text);
    this.#kept = text;
  }

  #ended(problem: string): void {
    this.#running = undefined;
    if (this.#isClosed) return;
    this.problem = problem;
    this.#failures = problem === '' ? 0 : this.#failures + 1;
    const { least, withoutHint, most } = REFRESH_MS;
    const hinted = Math.max(least, this.bundle.refreshHintMs ?? withoutHint);
    const retry = problem === '' ? most : Math.min(withoutHint, FIRST_RETRY_MS * 2 ** (this.#failures - 1));
    this.#timer = setTimeout(() => void this.refresh(), Math.min(hinted, retry)).unref();
    this.#options.changed();
  }
}
